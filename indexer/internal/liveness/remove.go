package liveness

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/store"
)

// ErrNotExpired means that a publisher was not removed, because the indexer has withdrawn its vote or has got a new role.
var ErrNotExpired = errors.New("the publisher has not expired at this indexer")

// Vote returns the value of admin.PublisherRole.Expiry for one of the indexer's roles.
func (t *Tracker) Vote(role store.RoleState) string {
	if t.allow(role.Publisher) != nil {
		return ""
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.vote(role)
}

// vote implements Vote for a publisher that the policy allows. The caller holds mu.
func (t *Tracker) vote(role store.RoleState) string {
	e := t.entries[role.Publisher]
	switch {
	case e == nil || e.hasUntriedAnnounce():
		return ""
	case e.leftover || e.st.Phase == store.PhaseInactive && t.cfg.withOverrides(e.st).expires(e.st):
		return roleops.ExpiryDue
	case role.Multihashes == 0 && (Unanswered(e.st) || len(role.Addrs)+len(e.announcedAddrs) == 0):
		return roleops.ExpiryEmpty
	}
	return ""
}

// RemoveExpired removes a publisher that the pool has decided to forget.
func (t *Tracker) RemoveExpired(r roleops.Forget) error {
	role, keeps, err := t.store.RoleState(r.Publisher)
	if err != nil || !keeps { // without a role, an earlier request has succeeded
		return err
	}
	if !role.Time.Equal(r.Since) || t.Vote(role) == "" {
		return ErrNotExpired
	}
	return t.remove(r.Publisher, func(*publisherEntry) bool { return t.vote(role) != "" })
}

// removeDue removes the publishers for which the indexer needs no decision of a pool. It reports whether it has succeeded.
func (t *Tracker) removeDue(ctx context.Context, ids []peer.ID, now time.Time) bool {
	isDue := func(e *publisherEntry) bool {
		action, _ := t.nextAction(e, now)
		return action == pollRemove
	}
	var err error
	for i := 0; i < len(ids) && err == nil && ctx.Err() == nil; i++ {
		if err = t.remove(ids[i], isDue); errors.Is(err, ErrNotExpired) {
			err = nil
		}
	}
	if level := t.removeFailures.Level(err, slog.LevelError); err != nil && ctx.Err() == nil {
		t.log.Log(ctx, level, "cannot remove an unresponsive publisher; will retry", "err", err)
	}
	return err == nil
}

// remove deletes a publisher's content, progress and role, and marks it as removed. A single transaction does all of that, so the store
// never claims content that it has deleted. The transaction first calls isDue with mu held, because the publisher may have responded in
// the meantime.
func (t *Tracker) remove(id peer.ID, isDue func(*publisherEntry) bool) error {
	var before store.PublisherState
	st, done, err := t.store.RetirePublisher(id, t.now(), func(store.PublisherState) bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		e := t.entries[id]
		if e == nil {
			return false
		}
		before = e.st
		return isDue(e)
	})
	if err != nil {
		return err
	}
	if !done {
		return ErrNotExpired
	}
	// A sync that has reached the publisher just now may continue from the old progress. Stop it, and undo its writes.
	t.syncs.Forget(id)
	_, err = t.store.Release(id)
	t.recordRemoval(id, before, st)
	if !isGone(before.Phase) {
		t.metrics.removed.Inc()
		t.log.Warn("unresponsive publisher removed; its providers are removed unless they have another publisher",
			"publisher", id, "lastContact", before.Contact)
	}
	return err
}

// recordRemoval updates the entry of a publisher that the store has removed. before is the state on which the decision was based, and
// stored is the state that the store has written.
func (t *Tracker) recordRemoval(id peer.ID, before, stored store.PublisherState) {
	now := t.now()
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entry(id, now)
	mayBeBack := before.Phase == store.PhaseReturning || e.st.Contact.After(before.Contact) || now.Sub(e.announcedAt) < retryAnnounceFor
	e.st.Phase, e.st.Removed, e.st.Tried = store.PhaseRemoved, now, now
	e.st.Removals, e.st.LastAd = stored.Removals, stored.LastAd
	e.st.Addrs = slices.Clone(stored.Addrs)
	for _, addr := range e.announcedAddrs {
		if !slices.Contains(e.st.Addrs, addr) && len(e.st.Addrs) < store.MaxAnnouncedAddrs {
			e.st.Addrs = append(e.st.Addrs, addr)
		}
	}
	if mayBeBack {
		e.st.Tried = time.Time{} // poll it immediately
	}
	*e = publisherEntry{st: e.st, counted: e.counted}
	t.changed[id] = true
	t.publish(id, e)
	t.wakeUp()
}

// SyncRevisits starts a sync of each publisher that has ads to reprocess, or whose content was skipped during a freeze.
func (t *Tracker) SyncRevisits() error {
	ids, err := t.store.Revisits()
	for _, id := range ids {
		t.Sync(peer.AddrInfo{ID: id})
	}
	return err
}
