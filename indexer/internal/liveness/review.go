package liveness

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

// reindexRetry is the delay before retrying a reindex that ingest rejected.
const reindexRetry = time.Minute

// schedule lets the passes between two reviews of all publishers skip those that have nothing due.
type schedule struct {
	until   time.Time        // when all publishers are reviewed again
	soon    map[peer.ID]bool // the publishers that may need an action before then, even if they do not change
	changes changetrack.Position
}

// pass holds the state of one review.
type pass struct {
	now     time.Time
	frozen  bool             // the indexer is frozen
	running map[peer.ID]bool // publishers that ingest is syncing
	asking  int              // number of polls in progress
	remove  []peer.ID
	next    time.Time // when the next pass is due
}

// review performs the polls, phase changes and removals that are due, and returns the time of the next pass.
func (t *Tracker) review(ctx context.Context, now time.Time) time.Time {
	t.addNewPublishers(now)
	t.schedule = schedule{until: now.Add(maxPassInterval), changes: t.changes.Since(0).Next}
	t.mu.Lock()
	ids := slices.Collect(maps.Keys(t.entries))
	t.mu.Unlock()
	return t.reviewSome(ctx, ids, now)
}

// reviewChanged is like review, but normally examines only the publishers that have changed or are due soon.
func (t *Tracker) reviewChanged(ctx context.Context, now time.Time) time.Time {
	changes := t.changes.Since(t.schedule.changes)
	if changes.All || !now.Before(t.schedule.until) {
		return t.review(ctx, now)
	}
	t.schedule.changes = changes.Next
	return t.reviewSome(ctx, slices.AppendSeq(changes.Publishers, maps.Keys(t.schedule.soon)), now)
}

// reviewSome reviews the given publishers, which must include all that are due soon.
func (t *Tracker) reviewSome(ctx context.Context, ids []peer.ID, now time.Time) time.Time {
	l := pass{now: now, frozen: t.store.Frozen(), running: make(map[peer.ID]bool), next: t.schedule.until}
	for _, id := range t.syncs.Syncing() {
		l.running[id] = true
	}
	t.mu.Lock()
	t.updateMajority(now)
	t.schedule.soon = make(map[peer.ID]bool)
	for _, id := range ids {
		if e := t.entries[id]; e != nil && t.dueBefore(e, t.schedule.until) {
			t.schedule.soon[id] = true
		}
	}
	ids = slices.Sorted(maps.Keys(t.schedule.soon))
	for _, id := range ids {
		if now.Sub(t.entries[id].pollStart) < pollTimeout {
			l.asking++
		}
	}
	t.mu.Unlock()
	for _, id := range ids {
		if t.allow(id) != nil {
			delete(t.schedule.soon, id) // only a change can allow it
			continue
		}
		action, addrs, stopSync := t.decide(&l, id)
		if stopSync {
			t.syncs.Forget(id)
		}
		switch action {
		case pollAsk:
			t.startPoll(id, addrs, now)
		case pollReindex:
			t.reindex(id, now)
		}
	}
	t.remove(ctx, l.remove, now)
	t.mu.Lock()
	t.metrics.show(t.phases)
	t.mu.Unlock()
	if len(l.remove) > 0 {
		return now // more removals may be due
	}
	return l.next
}

// dueBefore reports whether decide may have anything to do for a publisher before the given time. The caller holds mu.
func (t *Tracker) dueBefore(e *publisherEntry, until time.Time) bool {
	action, _ := nextPoll(e.st, t.cfg.withOverrides(e.st), until)
	return action != pollWait || !e.pollStart.IsZero() || e.failures >= maxSyncFailures
}

// decide applies any phase change that is due for one publisher, and returns the action that is due. For pollAsk, the
// caller must poll the publisher at the returned addresses. For pollReindex, it must start the reindex. If stopSync is
// true, the publisher's sync keeps failing, and the caller must stop it so that polling takes over.
func (t *Tracker) decide(l *pass, id peer.ID) (action pollAction, addrs []string, stopSync bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[id]
	if e.notBefore.After(l.now) || l.now.Sub(e.pollStart) < 2*pollTimeout {
		return pollWait, nil, false
	}
	stopSync = e.failures >= maxSyncFailures && t.cfg.Interval > 0 && l.now.Sub(e.st.Contact) >= t.cfg.Interval &&
		e.st.Phase != store.PhaseReturning && !l.running[id] && l.now.Sub(e.announcedAt) >= retryAnnounceFor
	if stopSync {
		e.failures = 0
	}
	c := t.cfg.withOverrides(e.st)
	action, when := nextPoll(e.st, c, l.now)
	// Poll instead of hiding or removing the publisher while most publishers are unreachable. Also postpone a removal
	// while the indexer is frozen, because it could not ingest the content again.
	if (action == pollDeactivate || action == pollRemove) && t.majorityReachableSince.IsZero() ||
		action == pollRemove && (l.frozen || len(l.remove) >= maxRemovals) {
		action, when = askAt(e.st.Tried.Add(c.Retry), l.now)
	}
	switch action {
	case pollWait:
		if !when.IsZero() && when.Before(l.next) {
			l.next = when
		}
	case pollAsk:
		if l.asking >= maxPolls {
			return pollWait, nil, stopSync
		}
		l.asking++
		e.pollStart = l.now
	case pollDeactivate:
		e.st.Phase, t.changed[id] = store.PhaseInactive, true
		t.publish(id, e)
		t.log.Warn("publisher is inactive: its providers are hidden", "publisher", id, "silent", e.st.Silent, "lastContact", e.st.Contact)
	case pollRemove:
		l.remove = append(l.remove, id)
	case pollReindex:
		l.next = l.now
		switch {
		case e.reindexed && l.running[id]:
			return pollWait, nil, stopSync
		case e.reindexed:
			e.st.Phase, e.st.Addrs, e.reindexed, t.changed[id] = store.PhaseActive, nil, false, true
			t.publish(id, e)
			t.log.Info("re-indexing a publisher that has returned", "publisher", id)
			return pollWait, nil, stopSync
		}
	case pollForget:
		e.st.Addrs, t.changed[id] = nil, true
	}
	return action, slices.Concat(e.st.Addrs, e.announcedAddrs), stopSync
}

// startPoll polls one publisher. If the poll cannot be started, for example because no address is known, it is
// postponed and not recorded as the publisher's failure.
func (t *Tracker) startPoll(id peer.ID, addrs []string, now time.Time) {
	err := t.poll(peer.AddrInfo{ID: id, Addrs: httpath.Parse(addrs)})
	if err == nil {
		t.metrics.polls.Inc()
		return
	}
	t.log.Debug("cannot poll publisher", "publisher", id, "err", err)
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[id]
	e.pollStart, e.notBefore = time.Time{}, now.Add(t.cfg.withOverrides(e.st).Retry)
}

// reindex starts a resync of a removed publisher that has returned. If the indexer restarts before the resync finishes,
// the resync is requested again.
func (t *Tracker) reindex(id peer.ID, now time.Time) {
	err := t.syncs.Sync(id, ingest.SyncOptions{Resync: true})
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[id]
	e.reindexed = err == nil
	if err == nil {
		t.reindexFailures.End()
	}
	// ErrUnknownPublisher needs no delay and no warning, because the publisher's address is about to be stored.
	if err != nil && !errors.Is(err, ingest.ErrUnknownPublisher) {
		e.notBefore = now.Add(reindexRetry)
		level := t.reindexFailures.Fail(slog.LevelWarn)
		t.log.Log(context.Background(), level,
			"cannot start re-indexing a publisher that has returned; will retry", "publisher", id, "err", err)
	}
}

// remove removes the content of the given publishers, which have been unresponsive for too long.
func (t *Tracker) remove(ctx context.Context, ids []peer.ID, now time.Time) {
	if len(ids) == 0 {
		return
	}
	byPublisher, err := t.store.ProvidersByPublisher()
	if err != nil {
		t.log.Log(ctx, t.removeFailures.Fail(slog.LevelError), "cannot remove unresponsive publishers; will retry", "err", err)
		return
	}
	for _, id := range ids {
		gone := func(p peer.ID) bool { return p == id || t.State(p).Phase == store.PhaseRemoved }
		// Also consider the providers of publishers that were removed earlier. Some of those providers were kept only
		// because the publisher that is being removed now published for them too.
		var candidates []peer.ID
		for p, providers := range byPublisher {
			if gone(p) {
				candidates = append(candidates, providers...)
			}
		}
		if err := t.removeOne(ctx, id, candidates, gone, now); err != nil {
			if ctx.Err() == nil {
				level := t.removeFailures.Fail(slog.LevelError)
				t.log.Log(ctx, level, "cannot remove an unresponsive publisher; will retry", "publisher", id, "err", err)
			}
			return
		}
	}
	t.removeFailures.End()
}

// ServedOnlyBy returns the candidate providers that have no publisher left. isGone reports whether a publisher is gone.
func ServedOnlyBy(ctx context.Context, st *store.Store, candidates []peer.ID, isGone func(peer.ID) bool) (providers []peer.ID, err error) {
	for _, p := range candidates {
		only, err := st.ServedOnlyBy(ctx, p, isGone)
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
func (t *Tracker) removeOne(ctx context.Context, id peer.ID, candidates []peer.ID, gone func(peer.ID) bool, now time.Time) error {
	providers, err := ServedOnlyBy(ctx, t.store, candidates, gone)
	if err != nil {
		return err
	}
	st, done, err := t.store.RetirePublisher(id, providers, gone, now, func(stored store.PublisherState) bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		e := t.entries[id]
		if e == nil || stored.Phase == store.PhaseRemoved && e.st.Phase != store.PhaseReturning {
			return false
		}
		action, _ := nextPoll(e.st, t.cfg.withOverrides(e.st), now)
		return action == pollRemove
	})
	if err != nil || !done {
		return err
	}
	t.metrics.removed.Inc()
	t.log.Warn(
		"unresponsive publisher removed; its providers are removed unless they have another publisher",
		"publisher", id, "providers", len(providers), "lastContact", st.Contact)
	t.mu.Lock()
	e := t.entry(id, now)
	returned := e.st.Silent == 0
	contact := e.st.Contact
	e.st, e.reindexed, e.failures = rebaseTimes(st, now), false, 0
	if returned { // it responded during the removal
		e.st.Phase, e.st.Contact, e.st.Silent, t.changed[id] = store.PhaseReturning, contact, 0, true
	}
	t.publish(id, e)
	t.mu.Unlock()
	if !returned {
		t.syncs.Forget(id)
	}
	return t.SyncRevisits()
}

// SyncRevisits starts a sync of each publisher that has ads to reprocess. These are ads that were skipped, and ads
// whose content was indexed only through another publisher that has since been removed.
func (t *Tracker) SyncRevisits() error {
	ids, err := t.store.Revisits()
	for _, id := range ids {
		t.Sync(peer.AddrInfo{ID: id})
	}
	return err
}
