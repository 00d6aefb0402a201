package liveness

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

// schedule lets the passes between two reviews of all publishers skip those that have nothing due.
type schedule struct {
	until   time.Time        // when all publishers are reviewed again
	soon    map[peer.ID]bool // the publishers that may need an action before then, even if they do not change
	changes changetrack.Position
}

// pass holds the state of one review.
type pass struct {
	now     time.Time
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
	l := pass{now: now, running: make(map[peer.ID]bool), next: t.schedule.until}
	for _, id := range t.syncs.Syncing() {
		l.running[id] = true
	}
	t.startCheck(ctx, now)
	t.mu.Lock()
	t.schedule.soon = make(map[peer.ID]bool)
	for _, id := range ids {
		if e := t.entries[id]; e != nil && t.dueBefore(e, t.schedule.until) {
			t.schedule.soon[id] = true
		}
	}
	// If more polls are due than may run, those that have waited longest go first.
	ids = slices.SortedFunc(maps.Keys(t.schedule.soon), func(a, b peer.ID) int {
		return cmp.Or(lastAttempt(t.entries[a].st).Compare(lastAttempt(t.entries[b].st)), cmp.Compare(a, b))
	})
	for _, id := range ids {
		if now.Sub(t.entries[id].pollStart) < pollTimeout {
			l.asking++
		}
	}
	t.mu.Unlock()
	for _, id := range ids {
		removed := t.State(id).Phase == store.PhaseRemoved
		if t.allow(id) != nil && !(removed && t.pool != nil && t.pool.Fetches(id)) {
			delete(t.schedule.soon, id) // only a change can allow it
			continue
		}
		action, addrs, stopSync := t.decide(&l, id)
		if stopSync {
			t.syncs.Forget(id)
		}
		switch {
		case action == pollAsk && removed:
			t.background.Go(func() { t.pollRemoved(ctx, peer.AddrInfo{ID: id, Addrs: httpath.Parse(addrs)}) })
		case action == pollAsk:
			t.startPoll(id, addrs, now)
		}
	}
	if len(l.remove) > 0 && t.removeDue(ctx, l.remove, now) {
		l.next = now // more removals may be due
	}
	t.mu.Lock()
	t.metrics.show(t.phases)
	t.mu.Unlock()
	return l.next
}

// nextAction is like nextPoll, but also considers the state that is not stored. The caller holds mu.
func (t *Tracker) nextAction(e *publisherEntry, now time.Time) (pollAction, time.Time) {
	c := t.cfg.withOverrides(e.st)
	if e.leftover && !c.pooled {
		return pollRemove, now
	}
	action, when := nextPoll(e.st, c, now)
	if action == pollRemove && e.st.Phase != store.PhaseReturning && e.hasUntriedAnnounce() {
		return askAt(e.st.Tried.Add(c.Retry), now)
	}
	return action, when
}

// dueBefore reports whether decide may have anything to do for a publisher before the given time. The caller holds mu.
func (t *Tracker) dueBefore(e *publisherEntry, until time.Time) bool {
	action, _ := t.nextAction(e, until)
	return action != pollWait || !e.pollStart.IsZero() || e.failures >= maxSyncFailures
}

// decide applies any phase change that is due for one publisher, and returns the action that is due. For pollAsk, the
// caller must poll the publisher at the returned addresses. If stopSync is true, the publisher's sync keeps failing, and
// the caller must stop it so that polling takes over.
func (t *Tracker) decide(l *pass, id peer.ID) (action pollAction, addrs []string, stopSync bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entries[id]
	if e == nil || e.notBefore.After(l.now) || l.now.Sub(e.pollStart) < 2*pollTimeout {
		return pollWait, nil, false
	}
	stopSync = e.failures >= maxSyncFailures && t.cfg.Interval > 0 && l.now.Sub(e.st.Contact) >= t.cfg.Interval &&
		!l.running[id] && l.now.Sub(e.announcedAt) >= retryAnnounceFor
	if stopSync {
		e.failures = 0
	}
	action, when := t.nextAction(e, l.now)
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
		t.deactivate(id, e)
		l.next = l.now // the removal may be due too
	case pollRemove:
		if len(l.remove) < maxRemovals {
			l.remove = append(l.remove, id)
		}
	case pollForget:
		e.st.Addrs, t.changed[id] = nil, true
	}
	return action, slices.Concat(e.st.Addrs, e.announcedAddrs), stopSync
}

// deactivate hides a publisher's providers. The caller holds mu.
func (t *Tracker) deactivate(id peer.ID, e *publisherEntry) {
	e.st.Phase, t.changed[id] = store.PhaseInactive, true
	t.publish(id, e)
	t.log.Warn("publisher is inactive: its providers are hidden", "publisher", id, "silent", e.st.Silent, "lastContact", e.st.Contact)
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
	if e := t.entries[id]; e != nil {
		e.pollStart, e.notBefore = time.Time{}, now.Add(t.cfg.withOverrides(e.st).Retry)
	}
}
