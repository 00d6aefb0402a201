package adstatus

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/network/fair"
)

const (
	// pollInterval is the minimum time between the starts of two polls. It bounds the load on the Source. If all long
	// polls together wait for at most maxAds advertisements, each of them learns of a change within this interval.
	pollInterval = 100 * time.Millisecond
	// maxWaiters limits the number of concurrent long polls, so that most of a listener's 8,000 connections remain
	// available for other requests.
	maxWaiters = 1024
	// maxWatchedAds limits the total number of advertisements that all long polls are waiting for. One poll of the
	// source covers at most maxAds advertisements, so this limit also bounds the time between two polls of the same
	// advertisement.
	maxWatchedAds = 4096
)

// watcher polls a Source on behalf of all long polls of one handler.
//
// It does not forward long polls to the indexers, for two reasons. The status that a pool reports can change merely
// because time has passed (see confirm), and not every indexer supports long polls.
//
// One goroutine runs while there are waiters. Each poll is a single call of Source.Ads with up to maxAds distinct
// advertisements. If the waiters have more advertisements than that, they take turns. Regardless of the number of
// waiters, the source therefore gets at most one call per pollInterval, and the watcher occupies at most one of a
// Pool's maxPoolQueries slots.
type watcher struct {
	source Source
	slots  *fair.Slots // holds maxWatchedAds; see sizeOf

	mu       sync.Mutex
	queue    []*waiter // the waiter that is polled next comes first
	nextPoll time.Time
	stop     func() // stops the goroutine and waits for it; nil if there are no waiters
}

// waiter represents one long-polling request.
type waiter struct {
	ads      []cid.Cid // at most maxAds
	slot     *fair.Slot
	readings chan reading // buffers the newest poll result until the waiter receives it
}

// reading is the result of one poll (Source.Ads) for the advertisements of one long-polling request.
type reading struct {
	statuses []Ad
	err      error
}

func newWatcher(source Source) *watcher {
	return &watcher{source: source, slots: fair.NewSlots(maxWatchedAds)}
}

// sizeOf returns the share of maxWatchedAds that a waiter uses. The minimum enforces maxWaiters.
func sizeOf(ads []cid.Cid) int { return max(len(ads), maxWatchedAds/maxWaiters) }

// add registers a waiter for the client of ctx, which the caller must pass to remove. It returns nil if there is no room,
// and no other client uses more.
func (w *watcher) add(ctx context.Context, ads []cid.Cid) *waiter {
	slot := w.slots.Acquire(ctx, sizeOf(ads))
	if slot == nil {
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	added := &waiter{ads: ads, slot: slot, readings: make(chan reading, 1)}
	w.queue = append(w.queue, added)
	if w.stop == nil {
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() { w.run(ctx) })
		w.stop = func() {
			cancel()
			running.Wait()
		}
	}
	return added
}

// remove unregisters a waiter. If it was the last one, remove waits for the goroutine to exit, so that the source is
// not used after the server's handlers have returned.
func (w *watcher) remove(removed *waiter) {
	removed.slot.Release()
	w.mu.Lock()
	w.queue = slices.DeleteFunc(w.queue, func(other *waiter) bool { return other == removed })
	var stop func()
	if len(w.queue) == 0 {
		stop, w.stop = w.stop, nil
	}
	w.mu.Unlock()
	if stop != nil {
		stop()
	}
}

func (w *watcher) run(ctx context.Context) {
	for wait.For(ctx, w.untilNextPoll()) {
		waiters, ads := w.startPoll()
		if len(ads) == 0 {
			return // the last waiter has left
		}
		statuses, err := w.source.Ads(ctx, ads)
		if ctx.Err() != nil {
			return
		}
		for _, to := range waiters {
			r := reading{err: err}
			if len(statuses) == len(ads) {
				for _, ad := range to.ads {
					r.statuses = append(r.statuses, statuses[slices.Index(ads, ad)])
				}
			}
			to.deliver(r)
		}
	}
}

func (w *watcher) untilNextPoll() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return time.Until(w.nextPoll)
}

// startPoll selects the waiters of the next poll and moves them to the end of the queue. It also returns their distinct
// advertisements. A waiter is never split across polls, so its statuses are consistent with the poll's error.
func (w *watcher) startPoll() (selected []*waiter, ads []cid.Cid) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.nextPoll = time.Now().Add(pollInterval)
	included := make(map[cid.Cid]bool)
	var skipped []*waiter
	for _, candidate := range w.queue {
		missing := 0
		for _, ad := range candidate.ads {
			if !included[ad] {
				missing++
			}
		}
		if len(ads)+missing > maxAds {
			skipped = append(skipped, candidate)
			continue
		}
		selected = append(selected, candidate)
		for _, ad := range candidate.ads {
			if !included[ad] {
				included[ad] = true
				ads = append(ads, ad)
			}
		}
	}
	w.queue = append(skipped, selected...)
	return selected, ads
}

// deliver passes a poll result to the waiter without blocking. If the waiter has not yet received the previous result,
// deliver discards that result.
func (w *waiter) deliver(r reading) {
	select {
	case <-w.readings:
	default:
	}
	select {
	case w.readings <- r:
	default:
	}
}
