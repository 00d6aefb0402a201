package peersync

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// An indexer's checkpoint passes an advertisement that it gives up, so equal checkpoints do not imply equal content. Each indexer
// therefore looks up the failures of the other members in its own ledger. If it has applied one of those advertisements, it names
// them as an off-chain part. From then on, no member without that name replaces it, in lookups or in a drain.

// compareEvery is the interval at which an indexer updates its own failures, and examines those of the others.
const compareEvery = 5 * time.Second

// examination is the result of looking up a member's failures for one publisher.
type examination struct {
	theirs    failure
	ours      applied
	givenUp   string // the member's digest that was examined
	retried   string // likewise, but only if this indexer was a holder, whose content cannot grow
	notBefore time.Time
	// keys are the advertisements that this indexer has, and name is the off-chain part that includes them.
	keys map[string]bool
	name string
}

// applied changes whenever this indexer applies an advertisement of a publisher.
type applied struct {
	mark         cid.Cid
	above        int
	givenUp      string
	role         time.Time
	holds        bool
	reprocessing bool
	frozen       bool // the skipped advertisements can be reprocessed between two rounds, without a change of the other fields
}

// Compared returns the value of admin.PublisherRole.Compared, by publisher. The caller must read it before the roles, which then
// have the names that it implies, and must not modify it. The receiver may be nil.
func (r *Repairer) Compared() map[peer.ID][]string {
	if r == nil || r.digests.Load() == nil {
		return nil
	}
	return *r.digests.Load()
}

// HasCompared reports whether this indexer has examined everything that a member has given up of a publisher's chain.
func (r *Repairer) HasCompared(id, publisher peer.ID) bool {
	m := r.currentMembers()[id]
	if m == nil {
		return false
	}
	theirs := m.failed()
	i, listed := slices.BinarySearchFunc(theirs.Publishers, failure{Publisher: publisher}, byPublisher)
	if !listed {
		return theirs.Version > 0
	}
	digest := theirs.Publishers[i].GivenUp
	return digest == "" || digest == r.cfg.Store.Rejections.Digest(publisher) ||
		slices.Contains(r.Compared()[publisher], digest)
}

// AllHaveExamined reports whether every other member has had the time to examine an advertisement that has been failing since the
// given time. Until then, the indexer must not give it up: a member that is down may have applied it, and lookups would take this
// indexer's checkpoint as proof that they can do without that member. The receiver may be nil.
func (r *Repairer) AllHaveExamined(failingSince time.Time) bool {
	if r == nil {
		return true
	}
	if failingSince.Before(r.failed.started) {
		failingSince = r.failed.started
	}
	published := failingSince.Add(failingFor + compareEvery + maxPause)
	for _, m := range r.currentMembers() {
		if !m.hasWatchedSince(published) {
			return false
		}
	}
	return true
}

// compareFailures runs the comparisons until ctx ends. They use at most 5 % of the time.
func (r *Repairer) compareFailures(ctx context.Context) {
	var errs wait.Streak
	var examined map[pair]examination
	for {
		start := time.Now()
		err := r.failed.update()
		if err == nil {
			examined, err = r.examineAll(ctx, examined)
		}
		level := errs.Level(err, slog.LevelWarn)
		if err != nil && ctx.Err() == nil {
			r.cfg.Log.Log(ctx, level, "cannot compare the ads that replicas have failed to fetch; will retry", "err", err)
		}
		if !wait.For(ctx, min(20*time.Since(start), maxPause)) || !wait.Or(ctx, compareEvery, r.failuresChanged) {
			return
		}
	}
}

// examineAll examines the failures that have changed since the previous round. It skips a member after an error, and returns the
// last error.
func (r *Repairer) examineAll(ctx context.Context, previous map[pair]examination) (_ map[pair]examination, lastErr error) {
	current := make(map[pair]examination)
	digests := make(map[peer.ID][]string)
	for id, m := range r.currentMembers() {
		var err error
		for _, theirs := range m.failed().Publishers {
			ours, keeps := r.appliedOf(theirs.Publisher)
			if !keeps || theirs.Retried == "" && theirs.GivenUp == ours.givenUp {
				continue
			}
			p := pair{id, theirs.Publisher}
			e := previous[p]
			if err == nil && m.responds() && (e.theirs != theirs || e.ours != ours) && !time.Now().Before(e.notBefore) {
				if e, err = r.examine(ctx, m, theirs, ours, e); err != nil {
					lastErr = err
				}
			}
			current[p] = e
			examined := []string{e.givenUp}
			if e.ours.role.Equal(ours.role) {
				examined = append(examined, e.retried)
			}
			for _, digest := range examined {
				if digest != "" && digest != rejected.Unknown && !slices.Contains(digests[p.publisher], digest) {
					digests[p.publisher] = append(digests[p.publisher], digest)
				}
			}
		}
	}
	for _, list := range digests {
		slices.Sort(list)
	}
	r.setCompared(digests)
	return current, lastErr
}

// setCompared replaces the result of Compared, and notes the differences in the change log.
func (r *Repairer) setCompared(digests map[peer.ID][]string) {
	before := r.Compared()
	r.digests.Store(&digests)
	for publisher, list := range digests {
		if !slices.Equal(before[publisher], list) {
			r.cfg.Store.ChangeLog.Note(publisher)
		}
	}
	for publisher := range before {
		if digests[publisher] == nil {
			r.cfg.Store.ChangeLog.Note(publisher)
		}
	}
}

func (r *Repairer) appliedOf(publisher peer.ID) (_ applied, keeps bool) {
	st := r.cfg.Store
	role, keeps := st.Assignment(publisher)
	if !keeps {
		return applied{}, false
	}
	at := st.ProgressSummary(publisher)
	_, reprocessing, _ := st.Revisit(publisher) // examine reports an unreadable store
	holds := role.Role == store.RoleHolder
	givenUp := st.Rejections.Digest(publisher)
	return applied{at.Mark.Ad, at.AppliedCount, givenUp, role.Time, holds, reprocessing, st.Frozen()}, true
}

// examine looks up a member's failures for one publisher. After an error, it returns the previous examination.
func (r *Repairer) examine(ctx context.Context, m *member, theirs failure, ours applied, previous examination) (examination, error) {
	start, publisher := time.Now(), theirs.Publisher
	list, err := m.failedAds(ctx, publisher)
	if err != nil {
		return previous, err
	}
	keys, err := r.cfg.Store.Bulk.Applied(publisher, list.Keys)
	if err != nil {
		return previous, err
	}
	role, _, err := r.cfg.Store.RoleState(publisher)
	if err != nil {
		return previous, err
	}
	e := examination{theirs: theirs, ours: ours, givenUp: list.GivenUp}
	// A copy of an off-chain part needs room for the whole chain. If the chain is divided, the member gets those ranges instead, unless it
	// has given up. Until then, its failures do not count as examined.
	if len(keys) > 0 && list.GivenUp == "" {
		claimed, err := r.cfg.Store.Bulk.Claims(publisher, keys, theirs.Divided)
		if err != nil {
			return previous, err
		}
		if claimed {
			e.notBefore = time.Now().Add(min(costFactor*time.Since(start), maxPause))
			return e, nil
		}
	}
	if ours.holds {
		e.retried = list.Retried
	}
	if slices.Contains(role.OffChainParts, previous.name) {
		e.keys, e.name = previous.keys, previous.name
	}
	if slices.ContainsFunc(keys, func(key []byte) bool { return !e.keys[string(key)] }) {
		if e.name, err = r.cfg.Store.Bulk.NameUnserved(publisher, keys); err != nil {
			return previous, err
		}
		e.keys = make(map[string]bool, len(keys))
		for _, key := range keys {
			e.keys[string(key)] = true
		}
		r.cfg.Log.Info("another replica cannot fetch ads that this one has; offering their content for copying",
			"publisher", publisher, "to", m.id, "ads", len(keys))
	}
	e.notBefore = time.Now().Add(min(costFactor*time.Since(start), maxPause))
	return e, nil
}

// currentMembers returns the members that are being watched.
func (r *Repairer) currentMembers() map[peer.ID]*member {
	r.membersMu.Lock()
	defer r.membersMu.Unlock()
	return maps.Clone(r.members)
}
