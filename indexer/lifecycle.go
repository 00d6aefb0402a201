package indexer

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/httpath"
	"github.com/signpost-index/signpost/store"
)

// reindexRetry is the delay before retrying a reindex that ingest rejected.
const reindexRetry = time.Minute

// look holds the state of one pass of review over all publishers.
type look struct {
	now     time.Time
	frozen  bool             // the indexer is frozen
	running map[peer.ID]bool // publishers that ingest is syncing
	asking  int              // number of polls in progress
	remove  []peer.ID
	next    time.Time // when the next pass is due
}

// review performs the polls, phase changes and removals that are due, and returns the time of the next pass.
func (b *publisherBook) review(ctx context.Context, now time.Time) time.Time {
	b.meet(now)
	l := look{now: now, frozen: b.store.Frozen(), running: make(map[peer.ID]bool), next: now.Add(lookMax)}
	for _, id := range b.syncs.Syncing() {
		l.running[id] = true
	}
	b.mu.Lock()
	b.judge(now)
	for _, e := range b.entries {
		if now.Sub(e.asked) < pollPatience {
			l.asking++
		}
	}
	ids := slices.Sorted(maps.Keys(b.entries))
	b.mu.Unlock()
	for _, id := range ids {
		if b.allow(id) != nil {
			continue
		}
		action, addrs, endless := b.decide(&l, id)
		if endless {
			b.syncs.Forget(id)
		}
		switch action {
		case pollAsk:
			b.ask(id, addrs, now)
		case pollReindex:
			b.reindex(id, now)
		}
	}
	b.remove(ctx, l.remove, now)
	b.mu.Lock()
	b.showPhases()
	b.mu.Unlock()
	if len(l.remove) > 0 {
		return now // more removals may be due
	}
	return l.next
}

// decide applies any due phase change to one publisher, and returns the due action. The caller executes pollAsk, at
// addrs, and pollReindex. endless is true if ingest keeps retrying an unresponsive publisher and should be stopped,
// because polling takes over.
func (b *publisherBook) decide(l *look, id peer.ID) (action pollAction, addrs []string, endless bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entries[id]
	if e.notBefore.After(l.now) || l.now.Sub(e.asked) < 2*pollPatience {
		return pollWait, nil, false
	}
	endless = e.failures >= failuresOfSilent && b.cfg.Interval > 0 && l.now.Sub(e.st.Contact) >= b.cfg.Interval &&
		e.st.Phase != store.PhaseReturning && !l.running[id] && l.now.Sub(e.announcedAt) >= retryAnnounceFor
	if endless {
		e.failures = 0
	}
	c := b.cfg.of(e.st)
	action, when := nextPoll(e.st, c, l.now)
	// Poll instead of hiding or removing the publisher while most publishers are unreachable. Also postpone a removal
	// while the indexer is frozen, because it could not ingest the content again.
	if (action == pollDeactivate || action == pollRemove) && b.well.IsZero() ||
		action == pollRemove && (l.frozen || len(l.remove) >= removalsAtOnce) {
		action, when = askAt(e.st.Tried.Add(c.Retry), l.now)
	}
	switch action {
	case pollWait:
		if !when.IsZero() && when.Before(l.next) {
			l.next = when
		}
	case pollAsk:
		if l.asking >= pollsAtOnce {
			return pollWait, nil, endless
		}
		l.asking++
		e.asked = l.now
	case pollDeactivate:
		e.st.Phase, b.changed[id] = store.PhaseInactive, true
		b.publish(id, e)
		b.log.Warn("publisher is inactive: its providers are hidden", "publisher", id, "silent", e.st.Silent, "lastContact", e.st.Contact)
	case pollRemove:
		l.remove = append(l.remove, id)
	case pollReindex:
		switch l.next = l.now; {
		case e.reindexed && l.running[id]:
			return pollWait, nil, endless
		case e.reindexed:
			e.st.Phase, e.st.Addrs, e.reindexed, b.changed[id] = store.PhaseActive, nil, false, true
			b.log.Info("re-indexing a publisher that has returned", "publisher", id)
			return pollWait, nil, endless
		}
	case pollBury:
		e.st.Addrs, b.changed[id] = nil, true
	}
	return action, slices.Concat(e.st.Addrs, e.announcedAddrs), endless
}

// ask polls one publisher. If the poll cannot be started, for example because no address is known, it is postponed and
// not recorded as the publisher's failure.
func (b *publisherBook) ask(id peer.ID, addrs []string, now time.Time) {
	err := b.poll(peer.AddrInfo{ID: id, Addrs: httpath.Parse(addrs)})
	if err == nil {
		b.metrics.polls.Inc()
		return
	}
	b.log.Debug("cannot poll publisher", "publisher", id, "err", err)
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entries[id]
	e.asked, e.notBefore = time.Time{}, now.Add(b.cfg.of(e.st).Retry)
}

// reindex starts a resync of a removed publisher that has returned. If the indexer restarts before the resync finishes,
// it is requested again.
func (b *publisherBook) reindex(id peer.ID, now time.Time) {
	err := b.syncs.Sync(id, ingest.SyncOptions{Resync: true})
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.entries[id]
	e.reindexed = err == nil
	if err == nil {
		b.reindexFailures.End()
	}
	if err != nil && !errors.Is(err, ingest.ErrUnknownPublisher) { // its address is about to be stored
		e.notBefore = now.Add(reindexRetry)
		level := b.reindexFailures.Fail(slog.LevelWarn)
		b.log.Log(context.Background(), level,
			"cannot start re-indexing a publisher that has returned; will retry", "publisher", id, "err", err)
	}
}

// remove removes the content of the given publishers, which have been unresponsive for too long.
func (b *publisherBook) remove(ctx context.Context, ids []peer.ID, now time.Time) {
	if len(ids) == 0 {
		return
	}
	byPublisher, err := b.store.ProvidersByPublisher()
	if err != nil {
		b.log.Log(ctx, b.removeFailures.Fail(slog.LevelError), "cannot remove unresponsive publishers; will retry", "err", err)
		return
	}
	for _, id := range ids {
		gone := func(p peer.ID) bool { return p == id || b.state(p).Phase == store.PhaseRemoved }
		var candidates []peer.ID // includes providers of publishers removed earlier, which this one may have shared
		for p, providers := range byPublisher {
			if gone(p) {
				candidates = append(candidates, providers...)
			}
		}
		if err := b.removeOne(ctx, id, candidates, gone, now); err != nil {
			if ctx.Err() == nil {
				level := b.removeFailures.Fail(slog.LevelError)
				b.log.Log(ctx, level, "cannot remove an unresponsive publisher; will retry", "publisher", id, "err", err)
			}
			return
		}
	}
	b.removeFailures.End()
}

// servedOnlyBy returns the candidate providers for which only gone publishers have published.
func servedOnlyBy(ctx context.Context, st *store.Store, candidates []peer.ID, gone func(peer.ID) bool) (providers []peer.ID, err error) {
	for _, p := range candidates {
		only, err := st.ServedOnlyBy(ctx, p, gone)
		if err != nil {
			return nil, err
		}
		if only {
			providers = append(providers, p)
		}
	}
	return providers, nil
}

// removeOne removes one publisher, unless it has responded in the meantime. A single store batch removes its providers
// and marks it as removed, so the removal happens exactly once even if the indexer crashes.
func (b *publisherBook) removeOne(ctx context.Context, id peer.ID, candidates []peer.ID, gone func(peer.ID) bool, now time.Time) error {
	providers, err := servedOnlyBy(ctx, b.store, candidates, gone)
	if err != nil {
		return err
	}
	st, done, err := b.store.RetirePublisher(id, providers, gone, now, func(stored store.PublisherState) bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		e := b.entries[id]
		if e == nil || stored.Phase == store.PhaseRemoved && e.st.Phase != store.PhaseReturning {
			return false
		}
		action, _ := nextPoll(e.st, b.cfg.of(e.st), now)
		return action == pollRemove
	})
	if err != nil || !done {
		return err
	}
	b.metrics.removed.Inc()
	b.log.Warn(
		"unresponsive publisher removed, with the providers that only it published for",
		"publisher", id, "providers", len(providers), "lastContact", st.Contact)
	b.mu.Lock()
	e := b.entry(id, now)
	returned := e.st.Silent == 0
	contact := e.st.Contact
	e.st, e.reindexed, e.failures = resumed(st, now), false, 0
	if returned { // it responded during the removal
		e.st.Phase, e.st.Contact, e.st.Silent, b.changed[id] = store.PhaseReturning, contact, 0, true
	}
	b.publish(id, e)
	b.mu.Unlock()
	if !returned {
		b.syncs.Forget(id)
	}
	return b.revisitLeaning()
}

// revisitLeaning starts a sync of each publisher that has ads to reprocess. These ads were skipped, or relied on the
// same ad in the chain of a publisher that has been removed.
func (b *publisherBook) revisitLeaning() error {
	ids, err := b.store.Revisits()
	for _, id := range ids {
		b.sync(peer.AddrInfo{ID: id})
	}
	return err
}
