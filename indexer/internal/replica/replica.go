// Package replica reports the progress of an indexer's replicas in advertisement statuses and provider records.
package replica

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/indexer/internal/restore"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/store"
)

// If other indexers may keep a publisher too, advertisement statuses and provider records say how long ago the indexer processed an
// ad. Frontends and assigners use that age to decide what the pool may report as indexed; see holdings.Confirmed.

// Config holds the settings and components that a Reporter uses.
type Config struct {
	Self     peer.ID
	Zone     string
	Store    *store.Store
	Restored *restore.Tracker
	Replicas func() int          // the number of replicas that the pool keeps, or 0 if unknown
	Member   *replication.Member // nil unless the indexer shares its logs with a pool
	// OthersMayHave reports whether another member of the pool may have content of the publisher.
	OthersMayHave func(publisher peer.ID) bool
}

// Reporter describes the progress of this indexer's replicas. It is safe for concurrent use.
type Reporter struct {
	cfg      Config
	reported checkpointHistory
	stalls   stalls
	started  time.Time
	// lastProgress is when a checkpoint last advanced before the indexer started. The previous run lasted at least until then.
	lastProgress time.Time
	polled       atomic.Pointer[time.Time] // when an assigner last asked for the roles
	unfrozen     atomic.Pointer[time.Time] // see Unfreezing
}

// New returns a new Reporter.
func New(cfg Config) *Reporter {
	r := &Reporter{cfg: cfg, started: time.Now()}
	r.Polled()
	for _, id := range cfg.Store.Publishers() {
		if t := cfg.Store.ProgressSummary(id).MarkTime; t.After(r.lastProgress) {
			r.lastProgress = t
		}
	}
	return r
}

// Polled records that an assigner is watching the indexer.
func (r *Reporter) Polled() {
	now := time.Now()
	r.polled.Store(&now)
	r.stalls.observe(r.cfg.Store.Condition().DurableLag, now)
}

// Unwritable returns the value of admin.NodeStatus.Unwritable.
func (r *Reporter) Unwritable() bool {
	c := r.cfg.Store.Condition()
	return c.Failed != nil || c.DurableLag >= holdings.StalledAfter
}

// watchedUntil returns the time up to which ages are measured. They stop growing while no assigner polls the indexer, because
// nobody would then record that it has the only replica of an advertisement.
func (r *Reporter) watchedUntil() time.Time {
	now := time.Now()
	if until := r.polled.Load().Add(holdings.WatchedFor); until.Before(now) {
		return until
	}
	return now
}

// Reported records the checkpoints of a coverage report, so that provider records can list them later. It takes the roles that have
// changed since the previous report, and the publishers that no longer have one.
func (r *Reporter) Reported(changed []store.RoleState, ended []peer.ID, now time.Time) {
	unshared := func(st store.RoleState) bool { return !r.IsShared(st.Publisher) }
	r.reported.record(slices.DeleteFunc(slices.Clone(changed), unshared), ended, now)
}

// IsShared reports whether the pool may have to wait for other indexers before it reports an advertisement of the publisher. Even
// with one replica, an advertisement may remove content from a previous owner.
func (r *Reporter) IsShared(publisher peer.ID) bool {
	replicas := r.cfg.Replicas()
	if replicas != 1 {
		return replicas > 1
	}
	// A new holder's pool map may not list the next owner yet.
	own, _ := r.cfg.Store.Assignment(publisher)
	return own.Role == store.RoleHolder || r.cfg.OthersMayHave(publisher) || r.cfg.Member != nil && r.cfg.Member.HasOtherOwner(publisher)
}

// ReliableReplicas returns the value of admin.Coverage.Replicas. It returns 0 if the pool is not replicated, or if the
// indexer is still catching up after a restore from a snapshot. Such an indexer does not know what content it had
// before the restore, so frontends must not rely on its coverage.
func (r *Reporter) ReliableReplicas() int {
	if n := r.cfg.Replicas(); n > 1 && r.cfg.Restored.MissError() == nil {
		return n
	}
	return 0
}

// Recent returns the Recent field for the status of an advertisement that was processed. It returns nil if no other indexer
// keeps the publisher, or if the advertisement is no longer recent.
func (r *Reporter) Recent(ad store.AdState) *adstatus.Recent {
	age := r.visibleFor(ad.Time)
	if !r.IsShared(ad.Publisher) && !ad.IsElsewhere || age >= holdings.RelayedAfter {
		return nil
	}
	recent := &adstatus.Recent{
		Indexer: r.cfg.Self, Zone: r.cfg.Zone, Replicas: r.cfg.Replicas(), AgeSeconds: age.Seconds(), Publisher: ad.Publisher,
		IsElsewhere: ad.IsElsewhere, Change: ad.Change,
	}
	if r.mayBeWrittenOff() {
		recent.Replicas++ // the pool then needs its usual number besides this one
	}
	return recent
}

// AwaitsItems reports whether the indexer knows of items that it does not have, and that frontends may not know of.
func (r *Reporter) AwaitsItems(publisher peer.ID) bool {
	return r.cfg.Member != nil && r.cfg.Member.AwaitsItems(publisher, time.Now().Add(-holdings.ReportedAfter))
}

// Unfreezing records that a freeze is about to end.
func (r *Reporter) Unfreezing() {
	now := time.Now()
	r.unfrozen.Store(&now)
}

// mayBeWrittenOff reports whether frontends may not count the indexer's absence as a failure, because it has just returned from a long
// outage or from a freeze. Until they have polled it, they would answer without it and another replica, so it must not count toward a
// confirmation.
func (r *Reporter) mayBeWrittenOff() bool {
	// Even in a pool with one replica, frontends answer without a frozen indexer whose content the others have.
	if at := r.unfrozen.Load(); at != nil && time.Since(*at) < holdings.ReturnedFor {
		return true
	}
	mayHaveBeenAway := !r.lastProgress.IsZero() && time.Since(r.lastProgress) > holdings.RelayedAfter-holdings.ReliedOn
	return r.cfg.Replicas() > 1 && mayHaveBeenAway && time.Since(r.started) < holdings.ReturnedFor
}

// visibleFor returns for how long frontends have been able to learn of progress that was made at the given time. That is
// its age on the disk, unless the previous run may have ended before it reported the progress. Frontends learned nothing
// while the indexer was down, so the age then counts from the start of this run.
func (r *Reporter) visibleFor(processed time.Time) time.Duration {
	until := r.watchedUntil()
	age := ageOf(r.stalls.durableBy(processed), until)
	if !r.lastProgress.IsZero() && r.lastProgress.Sub(processed) < holdings.RelayedAfter {
		return min(age, ageOf(r.started, until))
	}
	return age
}

// ageOf returns the age that a stored time had at another time, capped at holdings.RelayedAfter. If the stored time is further in
// the future than that cap, the clock must have been set back, and ageOf returns the maximum age.
func ageOf(stored, at time.Time) time.Duration {
	if time.Until(stored) >= holdings.RelayedAfter {
		return holdings.RelayedAfter
	}
	return min(max(at.Sub(stored), 0), holdings.RelayedAfter).Truncate(time.Millisecond)
}

// JustTakenOver reports whether this indexer very recently took over a publisher in the middle of its chain. The older
// content may then exist on only one other indexer, and may not appear in that indexer's coverage reports yet.
func JustTakenOver(a store.Assignment) bool {
	return a.Role == store.RoleOwner && a.Continued != "" && ageOf(a.Time, time.Now()) < holdings.ReportedAfter
}

// WithReplica adds the progress of this indexer's replica to a provider record, if other indexers may keep the publisher too.
func (r *Reporter) WithReplica(info find.ProviderInfo) find.ProviderInfo {
	if !r.IsShared(info.Publisher.ID) {
		return info
	}
	// If the role cannot be read, continue with the zero RoleState. The provider record then lists no checkpoints, so
	// frontends do not conclude from it that any ad is indexed.
	st, known, err := r.cfg.Store.RoleState(info.Publisher.ID)
	if st.Role == store.RoleHolder || st.Role == store.RoleOwner && r.cfg.Store.Frozen() {
		info.ReadHeight = st.Height + max(st.AppliedAbove, st.Ahead) + r.cfg.Store.Skimmed.Count(st.Publisher)
		info.ReadAgeSeconds = ageOf(r.cfg.Store.DurableProgressSummary(st.Publisher).MarkTime, time.Now()).Seconds()
	}
	if err == nil && (!known || st.Role != store.RoleOwner) {
		return info
	}
	info.Replica = &find.ReplicaProgress{
		Indexer: r.cfg.Self, Zone: r.cfg.Zone, Replicas: r.cfg.Replicas(),
		Partial: r.cfg.Replicas() > 1 && JustTakenOver(st.Assignment) || r.mayBeWrittenOff() || r.AwaitsItems(st.Publisher),
	}
	if !st.Ad.Defined() || store.IsPlaceholder(st.Ad) {
		return info
	}
	// Read the checkpoint's time after the role state. In the opposite order, the time could belong to an older
	// checkpoint than the one in st.
	progress := r.cfg.Store.DurableProgressSummary(st.Publisher)
	reached := progress.MarkTime
	age := r.visibleFor(reached)
	current := find.Checkpoint{Ad: st.Ad, Height: st.Height, Time: reached.UTC().Truncate(time.Second), AgeSeconds: age.Seconds()}
	info.Replica.Checkpoints = append(info.Replica.Checkpoints, current)
	if age < holdings.RelayedAfter {
		// Also list the advertisement before the checkpoint. If another replica is one advertisement behind, this entry
		// shows that both replicas have applied that advertisement.
		mark := progress.Mark
		if mark.Ad == st.Ad && mark.Prev.Defined() && !store.IsPlaceholder(mark.Prev) && st.Height > 1 {
			previous := current
			previous.Ad, previous.Height = mark.Prev, st.Height-1
			info.Replica.Checkpoints = append(info.Replica.Checkpoints, previous)
		}
		info.Replica.Checkpoints = append(info.Replica.Checkpoints,
			r.reported.earlierCheckpoints(st.Publisher, st.Height, r.watchedUntil())...)
	}
	return info
}

// checkpointHistory remembers the checkpoints that the indexer put into its coverage reports during the last minute.
// The pool may report a checkpoint as indexed once it is old enough (see holdings.Confirmed). A busy publisher's
// current checkpoint never gets that old, so earlier checkpoints are needed. The zero value is empty. It is safe for
// concurrent use.
type checkpointHistory struct {
	mu          sync.Mutex
	byPublisher map[peer.ID][]reportedCheckpoint // oldest first, with increasing heights
}

type reportedCheckpoint struct {
	store.Stand
	since time.Time // when it was first reported
}

// record adds the checkpoints of a coverage report to the history; see Reporter.Reported.
func (h *checkpointHistory) record(changed []store.RoleState, ended []peer.ID, now time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byPublisher == nil {
		h.byPublisher = make(map[peer.ID][]reportedCheckpoint)
	}
	for _, id := range ended {
		delete(h.byPublisher, id)
	}
	for _, st := range changed {
		if st.Role != store.RoleOwner || !st.Ad.Defined() || store.IsPlaceholder(st.Ad) {
			delete(h.byPublisher, st.Publisher)
			continue
		}
		list := h.byPublisher[st.Publisher]
		if len(list) == 0 || list[len(list)-1].Ad != st.Ad {
			// Drop checkpoints at or above the new height. They belong to an abandoned branch of the chain.
			list = slices.DeleteFunc(list, func(c reportedCheckpoint) bool { return c.Height >= st.Height })
			list = append(list, reportedCheckpoint{st.Stand, now})
		}
		for len(list) > 1 && now.Sub(list[1].since) >= holdings.RelayedAfter {
			list = list[1:]
		}
		h.byPublisher[st.Publisher] = list
	}
}

// earlierCheckpoints returns up to two past checkpoints of a publisher that are lower than the given height. One is the
// highest checkpoint that is at least holdings.ReportedAfter old. The other is the highest that is at least
// holdings.RelayedAfter old. If both are the same checkpoint, it is returned once.
func (h *checkpointHistory) earlierCheckpoints(publisher peer.ID, below uint64, now time.Time) []find.Checkpoint {
	h.mu.Lock()
	defer h.mu.Unlock()
	var found []find.Checkpoint
	wanted := holdings.ReportedAfter
	for _, c := range slices.Backward(h.byPublisher[publisher]) {
		age := now.Sub(c.since).Truncate(time.Millisecond)
		if c.Height >= below || age < wanted {
			continue
		}
		found = append(found,
			find.Checkpoint{Ad: c.Ad, Height: c.Height, Time: c.since.UTC().Truncate(time.Second), AgeSeconds: age.Seconds()})
		if age >= holdings.RelayedAfter {
			break
		}
		wanted = holdings.RelayedAfter
	}
	return found
}
