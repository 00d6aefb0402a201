package indexer

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/metrics"
	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store"
)

const (
	// pollsAtOnce limits the concurrent polls. A poll that has no result after pollPatience is assumed to have turned
	// into a sync and no longer occupies a slot. It is repeated after twice that time.
	pollsAtOnce  = 32
	pollPatience = 2 * time.Minute
	// failuresOfSilent is the number of consecutive failures after which the sync of an unresponsive publisher is
	// stopped. Ingest would retry every few minutes, whereas polling retries only every PollConfig.Retry.
	failuresOfSilent = 4
	// retryAnnounceFor is how long after an announce ingest keeps retrying, regardless of failuresOfSilent.
	retryAnnounceFor = time.Hour
	// lookMin and lookMax are the minimum and maximum interval between passes over all publishers.
	lookMin, lookMax = time.Second, time.Minute
	// pausePerPublisher extends lookMin on an indexer with more than 20,000 publishers.
	pausePerPublisher = 50 * time.Microsecond
	// removalsAtOnce limits the removals in one pass.
	removalsAtOnce = 256
)

// syncs is the part of ingest.Ingester that publisherBook uses.
type syncs interface {
	Notify(info peer.AddrInfo, head cid.Cid) error
	Sync(publisher peer.ID, o ingest.SyncOptions) error
	Syncing() []peer.ID
	Forget(publisher peer.ID)
}

// publisherBook tracks the liveness of publishers. It polls those that have stopped announcing, and hides and
// eventually removes the content of those that stay unresponsive.
//
// An unresponsive publisher goes from the active phase to inactive (hidden from lookups), and then to removed. If it
// responds again, an inactive publisher becomes active immediately, and a removed one is in the returning phase until
// its chain has been reindexed. No publisher is hidden or removed while fewer than half of the recently tried
// publishers are reachable, because the fault is then probably in the indexer's own network.
//
// The state is kept in memory and saved as the store's publisher states. Only the run loop removes publishers and
// changes their phases, except that reached revives them. mu is never held during a call to the store or to ingest.
type publisherBook struct {
	store   *store.Store
	syncs   syncs
	allow   func(peer.ID) error
	cfg     PollConfig
	log     *slog.Logger
	metrics *pollMetrics
	now     func() time.Time
	wake    chan struct{} // capacity 1; triggers another pass

	// inactive is the set of hidden publishers, and failing the set of those that did not respond to the last attempt.
	// Lookups read both without mu.
	inactive, failing sync.Map

	mu      sync.Mutex
	entries map[peer.ID]*publisherEntry
	changed map[peer.ID]bool // entries that need to be saved
	well    time.Time        // since when at least half of the tried publishers have been reachable; otherwise zero

	// These are safe for concurrent use.
	loadFailures, saveFailures, removeFailures, reindexFailures wait.Streak
}

// publisherEntry is the in-memory state of one publisher.
type publisherEntry struct {
	st        store.PublisherState
	failures  int       // consecutive failed attempts
	asked     time.Time // start of the poll in progress; zero if there is none
	notBefore time.Time // no action is started before this time
	reindexed bool      // a reindex has been requested

	// announcedAddrs and announcedAt describe the last announce since the publisher was last reached.
	announcedAddrs []string
	announcedAt    time.Time
}

// openBook loads the publisher states from the store. The caller must set syncs. now is time.Now, except in tests.
func openBook(
	st *store.Store, allow func(peer.ID) error, cfg PollConfig, log *slog.Logger, reg prometheus.Registerer, now func() time.Time,
) (*publisherBook, error) {
	b := &publisherBook{
		store: st, allow: allow, cfg: cfg.withDefaults(), log: log, now: now,
		metrics: metrics.New[pollMetrics](reg), wake: make(chan struct{}, 1), changed: make(map[peer.ID]bool),
	}
	return b, b.load()
}

// load replaces the entries with the publisher states and pending announces on disk.
func (b *publisherBook) load() error {
	states, err := b.store.PublisherStates()
	if err != nil {
		return err
	}
	announces, err := b.store.Announced()
	if err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	now := b.now()
	for id := range b.entries {
		if _, stored := states[id]; !stored {
			b.publish(id, &publisherEntry{})
		}
	}
	b.entries = make(map[peer.ID]*publisherEntry, len(states))
	for id, st := range states {
		b.entries[id] = &publisherEntry{st: resumed(st, now)}
		b.publish(id, b.entries[id])
	}
	for _, a := range announces {
		if e := b.entries[a.Publisher]; e != nil {
			e.announcedAddrs = a.Addrs
			e.announcedAt = wait.Past(a.Time, now)
		}
	}
	b.showPhases()
	return nil
}

// entry returns a publisher's entry. For an unknown publisher, it creates one with now as the last contact. The caller
// holds mu.
func (b *publisherBook) entry(id peer.ID, now time.Time) *publisherEntry {
	e := b.entries[id]
	if e == nil {
		e = &publisherEntry{st: store.PublisherState{Contact: now}}
		b.entries[id] = e
	}
	return e
}

// reached records the result of fetching a publisher's head. Failures of unknown publishers are ignored, because an
// attacker can announce any peer ID.
func (b *publisherBook) reached(id peer.ID, err error) {
	if errors.Is(err, context.Canceled) || errors.Is(err, store.ErrFailed) {
		return // not the publisher's fault
	}
	now := b.now()
	b.mu.Lock()
	if err == nil {
		b.heard(id, b.entry(id, now), now)
	} else if e := b.entries[id]; e != nil {
		e.asked = time.Time{}
		e.failures++
		e.st = unreached(e.st, b.cfg.of(e.st), b.well, now)
		b.changed[id] = true
		b.publish(id, e)
	}
	b.mu.Unlock()
	wait.Wake(b.wake)
}

// heard records a successful contact, and revives an inactive or removed publisher. The caller holds mu.
func (b *publisherBook) heard(id peer.ID, e *publisherEntry, now time.Time) {
	e.asked, e.failures = time.Time{}, 0
	e.announcedAddrs = nil
	e.announcedAt = time.Time{}
	e.st.Contact, e.st.Silent = now, 0
	b.changed[id] = true
	switch e.st.Phase {
	case store.PhaseInactive:
		e.st.Phase = store.PhaseActive
		b.log.Info("inactive publisher is responding again", "publisher", id)
	case store.PhaseRemoved:
		e.st.Phase = store.PhaseReturning
		b.log.Info("removed publisher has returned; re-indexing its chain", "publisher", id)
	}
	b.publish(id, e)
}

// lately counts the publishers that were tried recently, and those among them whose last attempt succeeded. A new
// publisher is counted as reached. The caller holds mu.
func (b *publisherBook) lately(now time.Time) (tried, reached int) {
	since := now.Add(-b.cfg.recent())
	for _, e := range b.entries {
		switch {
		case e.st.Phase == store.PhaseRemoved:
		case unanswered(e.st) && !e.st.Tried.Before(since):
			tried++
		case !unanswered(e.st) && !e.st.Contact.Before(since):
			tried, reached = tried+1, reached+1
		}
	}
	return tried, reached
}

// judge updates b.well, which determines whether failures are held against publishers. The caller holds mu.
func (b *publisherBook) judge(now time.Time) {
	switch ok := silenceCounts(b.lately(now)); {
	case !ok && !b.well.IsZero():
		b.log.Warn(
			"fewer than half of the contacted publishers were reachable; publishers are not deactivated or removed until that changes")
		b.well = time.Time{}
	case ok && b.well.IsZero():
		b.well = now
	}
}

// showPhases updates the metric that counts the publishers in each phase. The caller holds mu.
func (b *publisherBook) showPhases() {
	phases := make(map[store.Phase]int)
	for _, e := range b.entries {
		phases[e.st.Phase]++
	}
	b.metrics.show(phases)
}

// publish updates the sets that lookups read, after a publisher's phase or the time of its last contact or failure has
// changed. The caller holds mu.
func (b *publisherBook) publish(id peer.ID, e *publisherEntry) {
	setMember(&b.inactive, id, e.st.Phase == store.PhaseInactive)
	setMember(&b.failing, id, unanswered(e.st))
}

func setMember(set *sync.Map, id peer.ID, member bool) {
	if member {
		set.Store(id, true)
	} else {
		set.Delete(id)
	}
}

// isFailing reports whether the last attempt to reach a publisher failed.
func (b *publisherBook) isFailing(publisher peer.ID) bool {
	_, failing := b.failing.Load(publisher)
	return failing
}

// isInactive reports whether a publisher is inactive, which hides its content from lookups.
func (b *publisherBook) isInactive(publisher peer.ID) bool {
	_, inactive := b.inactive.Load(publisher)
	return inactive
}

// state returns a publisher's state. For an unknown publisher it returns the zero value: active, with no failures.
func (b *publisherBook) state(publisher peer.ID) (st store.PublisherState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.entries[publisher]; e != nil {
		st = e.st
	}
	return st
}

// isReachable reports whether a publisher is active and responded to the last attempt. If not, its announces are
// processed even if they contain nothing new, because they may mean that it is back.
func (b *publisherBook) isReachable(publisher peer.ID) bool {
	st := b.state(publisher)
	return st.Phase == store.PhaseActive && !unanswered(st)
}

// announced remembers the addresses of a known publisher's announce until the publisher is reached.
// Polls try them too, because a new address may not work yet when it is announced.
func (b *publisherBook) announced(info peer.AddrInfo) {
	var addrs []string
	for _, addr := range info.Addrs[:min(len(info.Addrs), store.MaxAnnouncedAddrs)] {
		if text := addr.String(); len(text) <= store.MaxAnnouncedAddrBytes {
			addrs = append(addrs, text)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if e := b.entries[info.ID]; e != nil {
		e.announcedAddrs = addrs
		e.announcedAt = b.now()
	}
}

// isGone reports whether a publisher is removed, or has returned and is not indexed again yet.
func (b *publisherBook) isGone(publisher peer.ID) bool {
	phase := b.state(publisher).Phase
	return phase == store.PhaseRemoved || phase == store.PhaseReturning
}

// assigned resets a newly assigned publisher's time without contact, because the indexer was not polling it before.
func (b *publisherBook) assigned(id peer.ID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entry(id, b.now())
	e.st.Contact, e.st.Silent, b.changed[id] = b.now(), 0, true
	b.publish(id, e)
	wait.Wake(b.wake)
}

// forget cancels a publisher's sync, poll and reindex. The reindex restarts once the policy and the assignments allow
// the publisher again.
func (b *publisherBook) forget(id peer.ID) {
	b.mu.Lock()
	if e := b.entries[id]; e != nil {
		e.reindexed, e.asked = false, time.Time{}
	}
	b.mu.Unlock()
	b.syncs.Forget(id)
}

// poll tells ingest to fetch a publisher's head. Ingest reports the result by calling reached.
func (b *publisherBook) poll(info peer.AddrInfo) error {
	if len(info.Addrs) == 0 && len(b.store.PublisherAddrs(info.ID)) == 0 {
		return ingest.ErrUnknownPublisher
	}
	return b.syncs.Notify(info, cid.Undef)
}

// sync starts a sync of a publisher if an address is known.
func (b *publisherBook) sync(info peer.AddrInfo) {
	if err := b.poll(info); err != nil {
		b.log.Debug("sync not started; the next announce starts it", "publisher", info.ID, "err", err)
	}
}

// setPolling sets one publisher's poll and retry intervals. The change is durable if err is nil. known is false if
// there is no such publisher.
func (b *publisherBook) setPolling(id peer.ID, interval, retry time.Duration) (known bool, err error) {
	b.meet(b.now())
	b.mu.Lock()
	e := b.entries[id]
	if e != nil {
		e.st.PollInterval, e.st.PollRetry = interval, retry
	}
	b.mu.Unlock()
	if e == nil {
		return false, nil
	}
	_, err = b.store.UpdatePublisherState(id, func(st *store.PublisherState) {
		st.PollInterval, st.PollRetry = interval, retry // only the run loop writes the other fields
	})
	if err == nil {
		err = b.store.Sync()
	}
	wait.Wake(b.wake)
	return true, err
}

// snapshot returns the states of all known publishers.
func (b *publisherBook) snapshot() map[peer.ID]store.PublisherState {
	b.meet(b.now())
	b.mu.Lock()
	defer b.mu.Unlock()
	all := make(map[peer.ID]store.PublisherState, len(b.entries))
	for id, e := range b.entries {
		all[id] = e.st
	}
	return all
}

// knownState returns snapshot()[id], without visiting the other publishers if this one already has an entry.
func (b *publisherBook) knownState(id peer.ID) (st store.PublisherState, ok bool) {
	b.mu.Lock()
	e := b.entries[id]
	if e != nil {
		st = e.st
	}
	b.mu.Unlock()
	if e != nil {
		return st, true
	}
	st, ok = b.snapshot()[id]
	return st, ok
}

// meet creates entries for the publishers that are new in the store.
func (b *publisherBook) meet(now time.Time) {
	publishers := b.store.Publishers()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, id := range publishers {
		b.entry(id, now)
	}
}

// run reviews the publishers and saves their states until ctx is canceled.
func (b *publisherBook) run(ctx context.Context) error {
	recovered := b.store.Recovered()
	for {
		next := b.review(ctx, b.now())
		b.save()
		least := b.leastPause()
		rest := min(max(next.Sub(b.now()), least), lookMax)
		if !wait.For(ctx, least) || !wait.Or(ctx, rest-least, b.wake) {
			b.save()
			return nil
		}
		select {
		case <-recovered:
			again := b.store.Recovered()
			err := b.load() // the recovery discarded changes that were not durable
			level := b.loadFailures.Level(err, slog.LevelError)
			if err != nil {
				b.log.Log(ctx, level, "cannot read the publishers after a store recovery; will retry", "err", err)
				continue
			}
			recovered = again
		default:
		}
	}
}

// leastPause returns the minimum time between two passes, however often wake is signalled. A pass visits every
// publisher, and after a restart every publisher signals wake, so a constant pause would make the total cost quadratic.
func (b *publisherBook) leastPause() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	return min(max(time.Duration(len(b.entries))*pausePerPublisher, lookMin), lookMax)
}

// every calls f until ctx ends, pausing for at least the given time between calls. The pause grows to twenty times the
// duration of the last call, which bounds the share of CPU that f uses, but only up to lookMax, so that one stall does
// not suspend f for hours.
func every(ctx context.Context, least time.Duration, f func()) error {
	for {
		start := time.Now()
		f()
		if !wait.For(ctx, max(least, min(20*time.Since(start), lookMax))) {
			return nil
		}
	}
}

// save writes the changed entries to the store. Only the run loop calls it.
func (b *publisherBook) save() {
	b.mu.Lock()
	changed := b.changed
	b.changed = make(map[peer.ID]bool)
	b.mu.Unlock()
	for id := range changed {
		_, err := b.store.UpdatePublisherState(id, func(st *store.PublisherState) {
			b.mu.Lock()
			defer b.mu.Unlock()
			if e := b.entries[id]; e != nil {
				*st = e.st
			}
		})
		level := b.saveFailures.Level(err, slog.LevelError)
		if err == nil {
			delete(changed, id)
			continue
		}
		if !errors.Is(err, store.ErrClosed) {
			b.log.Log(context.Background(), level, "cannot save publisher states; will retry", "err", err)
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		maps.Copy(b.changed, changed)
		return
	}
}
