package liveness

import (
	"context"
	"errors"
	"log/slog"
	"maps"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store"
)

// load replaces the entries with the publisher states and pending announces on disk.
func (t *Tracker) load() error {
	states, err := t.store.PublisherStates()
	if err != nil {
		return err
	}
	announces, err := t.store.Announced()
	if err != nil {
		return err
	}
	leftover := make(map[peer.ID]bool)
	for id, st := range states {
		if isGone(st.Phase) {
			_, keeps := t.store.Assignment(id)
			_, knowsAds, err := t.store.Newest(id)
			if err != nil {
				return err
			}
			leftover[id] = keeps || knowsAds
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.now()
	for id := range t.entries {
		if _, stored := states[id]; !stored {
			t.inactive.Delete(id)
			t.failing.Delete(id)
		}
	}
	t.entries, t.phases = make(map[peer.ID]*publisherEntry, len(states)), make(map[store.Phase]int)
	for id, st := range states {
		e := t.entry(id, now)
		e.st, e.leftover = rebaseTimes(st, now), leftover[id]
		e.contactAssumed = false // the store does not record it
		t.publish(id, e)
	}
	for _, a := range announces {
		if e := t.entries[a.Publisher]; e != nil {
			e.announcedAddrs = a.Addrs
			e.announcedAt = wait.Past(a.Time, now)
		}
	}
	t.metrics.show(t.phases)
	t.changes.NoteAll()
	return nil
}

// save writes the changed entries to the store. Only the run loop calls it.
func (t *Tracker) save() {
	t.mu.Lock()
	changed := t.changed
	t.changed = make(map[peer.ID]bool)
	t.mu.Unlock()
	for id := range changed {
		err := t.saveOne(id)
		level := t.saveFailures.Level(err, slog.LevelError)
		if err == nil {
			delete(changed, id)
			continue
		}
		if !errors.Is(err, store.ErrClosed) {
			t.log.Log(context.Background(), level, "cannot save publisher states; will retry", "err", err)
		}
		t.mu.Lock()
		defer t.mu.Unlock()
		maps.Copy(t.changed, changed)
		return
	}
}

// saveOne writes a publisher's entry to the store.
func (t *Tracker) saveOne(id peer.ID) error {
	_, err := t.store.UpdatePublisherState(id, func(st *store.PublisherState) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if e := t.entries[id]; e != nil {
			*st = e.st
		}
	})
	return err
}
