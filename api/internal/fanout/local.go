package fanout

// This file has the shortcuts for a machine that answers alone. One local answer needs no merging, and is hardly more expensive than a
// cached one, so they bypass the fan-out and the cache.

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/network/poller"
)

// selectAlone is Select for a pool that consists only of the given backend in this process. There is no replica to turn to, so it reads the
// index in the calling goroutine, and without a timeout.
func (f *Finder) selectAlone(
	ctx context.Context, l *link, mh multihash.Multihash, q selection.Query, yield func(find.ProviderResult) bool,
) (selection.Omitted, error) {
	admitted, ok := f.localQueue.enter(ctx)
	if !ok {
		return selection.Nothing, overloadError(ctx)
	}
	defer admitted.leave()
	return l.reader.Index().Select(ctx, mh, q, func(r find.ProviderResult) bool {
		admitted.leave() // a slow consumer must not keep other lookups waiting
		return yield(r)
	})
}

// readLocally returns a finished lookup if the given backend in this process answers promptly, and otherwise nil. It returns an error if
// the lookup is refused.
func (f *Finder) readLocally(ctx context.Context, l *link, mh multihash.Multihash) (lookup, error) {
	admitted, ok := f.localQueue.enter(ctx)
	if !ok {
		return nil, overloadError(ctx)
	}
	defer admitted.leave()
	started := l.reader.Start(mh, l.source)
	if started == nil || !started.Wait() {
		return nil, nil
	}
	f.observeAnswer(l, started.Elapsed())
	return started, nil
}

const (
	// A localQueue refuses no lookup for lack of room until it has been congested for this long. A machine works off the requests that
	// have piled up during a pause much sooner.
	maxBurst = time.Second
	// localAnswersPerRefusal limits the prompt refusals of a localQueue. They cost nearly as much as answers from the page cache.
	localAnswersPerRefusal = 4
	// A localQueue is congested for congestedFor after a request has waited for longer than toleratedWait, in the kernel or in the queue.
	toleratedWait = 100 * time.Millisecond
	congestedFor  = 250 * time.Millisecond
	// probeInterval is the pause between two measurements of the wait in the kernel. Each measurement wakes other threads.
	probeInterval = 20 * time.Millisecond
)

// localQueue is a queue for lookups that read the backend in this process. It is safe for concurrent use.
//
// A read from the page cache never blocks, so only one such lookup per thread runs at a time, however many wait in the kernel. While the
// queue is congested, a finished lookup therefore keeps its place until the process has read the requests that have arrived in the
// meantime, as if it had waited for a remote backend. Those requests then wait in the queue, where they are counted, and where clients take
// turns. That costs about a third of the machine's throughput, so a short backlog stays in the kernel.
type localQueue struct {
	queue      *queue
	batch      int32                      // the number of finished lookups from which their places are freed
	finished   atomic.Int32               // finished lookups that still have their place
	congestion atomic.Pointer[congestion] // the latest one; nil if there was none
	stalled    atomic.Pointer[time.Time]  // since when lookups wait without a place being freed; nil if they do not
	probed     atomic.Pointer[time.Time]  // when the last probe ended; nil while one is running
}

// congestion is a period in which requests wait for longer than toleratedWait.
type congestion struct {
	first, last time.Time // when the first and the last of these waits were recorded
}

// includes reports whether the congestion lasts until the given time. c may be nil.
func (c *congestion) includes(t time.Time) bool { return c != nil && t.Sub(c.last) < congestedFor }

func newLocalQueue(running int, metrics *finderMetrics) *localQueue {
	q := newQueue(running, metrics)
	q.answersPerRefusal = localAnswersPerRefusal
	local := &localQueue{queue: q, batch: int32(max(running/4, 1))}
	local.probed.Store(new(time.Time))
	return local
}

// enter is like queue.enter.
func (q *localQueue) enter(ctx context.Context) (admission, bool) {
	if q.queue.turns.TryEnter() {
		return admission{q}, true
	}
	start := time.Now()
	if since := q.stalled.Load(); since != nil {
		q.recordWait(*since) // if the disk hangs, no wait ends before it times out
	} else {
		q.stalled.Store(new(start))
	}
	c := q.congestion.Load()
	mayRefuse := c.includes(start) && c.last.Sub(c.first) >= maxBurst
	admitted, ok := q.queue.wait(ctx, !mayRefuse)
	q.recordWait(start)
	if admitted.place != nil {
		admitted.place = q
	}
	return admitted, ok
}

// Leave implements place.
func (q *localQueue) Leave() {
	if q.finished.Add(1) != q.batch {
		return
	}
	if q.congestion.Load().includes(time.Now()) {
		go func() {
			q.catchUp()
			q.freeFinished()
		}()
		return
	}
	if last := q.probed.Load(); last != nil && time.Since(*last) >= probeInterval {
		q.probed.Store(nil)
		go func() {
			q.catchUp()
			q.probed.Store(new(time.Now()))
		}()
	}
	q.freeFinished()
}

// catchUp returns when the process has read the requests that are waiting in the kernel, and records how long that took.
func (q *localQueue) catchUp() {
	start := time.Now()
	poller.CatchUp()
	q.recordWait(start)
}

// recordWait records that a request has waited since start.
func (q *localQueue) recordWait(start time.Time) {
	now := time.Now()
	if now.Sub(start) <= toleratedWait {
		return
	}
	next := &congestion{first: now, last: now}
	if c := q.congestion.Load(); c.includes(now) {
		next.first = c.first
	}
	q.congestion.Store(next)
}

// freeFinished frees the places of the finished lookups, and starts the next batch.
func (q *localQueue) freeFinished() {
	for range q.finished.Swap(0) {
		q.queue.turns.Leave()
	}
	q.stalled.Store(nil)
}
