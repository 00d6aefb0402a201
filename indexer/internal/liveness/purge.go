package liveness

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store"
)

const (
	// purgeInterval is the time between purges, unless the poll interval is shorter. A purge reads all rows of the store.
	purgeInterval = 24 * time.Hour
	// firstPurgeAfter limits the wait for the first purge, so that an indexer that restarts daily makes one too.
	firstPurgeAfter = time.Hour
	// purgePauseFactor is the minimum pause after a purge, as a multiple of its duration.
	purgePauseFactor = 20
	// retryKeptEvery is the number of purges after which the publishers that the store still needed are tried again. A reclaim pass may
	// have deleted their last records by then.
	retryKeptEvery = 4
)

// runPurges periodically deletes what remains of removed and released publishers, until ctx ends.
func (t *Tracker) runPurges(ctx context.Context) {
	interval := purgeInterval
	if t.cfg.Interval > 0 {
		interval = min(interval, t.cfg.Interval)
	}
	var kept []peer.ID
	pause := min(interval, firstPurgeAfter)
	for round := 1; wait.For(ctx, pause); round++ {
		if round%retryKeptEvery == 0 {
			kept = nil
		}
		start := time.Now()
		kept = t.purge(ctx, kept)
		pause = max(interval, purgePauseFactor*time.Since(start))
	}
}

// purge deletes the rows and the entries of the publishers that the indexer neither stores nor polls any more. It returns those that the
// store still needs. They are the argument of the next call, which then reads the store only if there are others.
func (t *Tracker) purge(ctx context.Context, keptBefore []peer.ID) (kept []peer.ID) {
	inventory := t.store.Inventory
	departed := slices.DeleteFunc(inventory.Departed(), func(id peer.ID) bool {
		st := t.State(id)
		isPolled := st.Phase == store.PhaseRemoved && len(st.Addrs) > 0 && t.cfg.withOverrides(st).Interval > 0
		return isPolled || st.PollInterval != 0 || st.PollRetry != 0
	})
	isNew := func(id peer.ID) bool {
		_, found := slices.BinarySearch(keptBefore, id)
		return !found
	}
	if !slices.ContainsFunc(departed, isNew) {
		return departed
	}
	start := t.now()
	purged, err := inventory.Purge(ctx, departed)
	t.dropEntries(purged, start)
	if err != nil {
		if ctx.Err() == nil {
			t.log.Warn("cannot delete the rows of departed publishers; will retry", "err", err)
		}
		return nil
	}
	t.log.Info("deleted the rows of departed publishers", "publishers", len(purged), "elapsed", t.now().Sub(start))
	return slices.DeleteFunc(departed, func(id peer.ID) bool {
		_, found := slices.BinarySearch(purged, id)
		return found
	})
}

// dropEntries deletes the entries of publishers that the store has purged, unless they have been reached or assigned since start.
func (t *Tracker) dropEntries(purged []peer.ID, start time.Time) {
	for _, id := range purged {
		_, assigned := t.store.Assignment(id)
		t.mu.Lock()
		if e := t.entries[id]; e != nil && !assigned && !e.st.Contact.After(start) {
			t.phases[e.counted]--
			delete(t.entries, id)
			delete(t.changed, id)
			t.inactive.Delete(id)
			t.failing.Delete(id)
		}
		t.mu.Unlock()
	}
}
