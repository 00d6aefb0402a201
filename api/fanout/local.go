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
	// A localQueue refuses no lookup for lack of room until lookups have had to wait for this long without a break. A machine works off
	// the requests that have piled up during a pause much sooner.
	maxBurst = time.Second
	// localAnswersPerRefusal limits the prompt refusals of a localQueue. They cost nearly as much as answers from the page cache.
	localAnswersPerRefusal = 4
	// catchUpInterval is how often a localQueue looks for requests in the kernel while no lookup waits. Each check wakes other threads.
	catchUpInterval = 20 * time.Millisecond
)

// localQueue is a queue for lookups that read the backend in this process. It is safe for concurrent use.
//
// A read from the page cache never blocks, so only one such lookup per thread runs at a time, however many wait in the kernel. A finished
// lookup therefore keeps its place until the process has read the requests that have arrived in the meantime, as if it had waited for a
// remote backend. Those requests then wait in the queue, where they are counted, and where clients take turns.
type localQueue struct {
	queue     *queue
	batch     int32                     // the number of finished lookups from which their places are freed
	finished  atomic.Int32              // finished lookups that still have their place
	busySince atomic.Pointer[time.Time] // nil if the last lookup did not have to wait
	caughtUp  time.Time                 // when poller.CatchUp last returned; owned by the goroutine that ends a batch
}

func newLocalQueue(running int, metrics *finderMetrics) *localQueue {
	q := newQueue(running, metrics)
	q.answersPerRefusal = localAnswersPerRefusal
	return &localQueue{queue: q, batch: int32(max(running/4, 1))}
}

// enter is like queue.enter.
func (q *localQueue) enter(ctx context.Context) (admission, bool) {
	since := q.busySince.Load()
	if q.queue.turns.TryEnter() {
		if since != nil {
			q.busySince.Store(nil)
		}
		return admission{q}, true
	}
	if since == nil {
		since = new(time.Now())
		q.busySince.Store(since)
	}
	admitted, ok := q.queue.wait(ctx, time.Since(*since) < maxBurst)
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
	if q.busySince.Load() == nil && time.Since(q.caughtUp) < catchUpInterval {
		q.freeFinished()
		return
	}
	go func() {
		poller.CatchUp()
		q.caughtUp = time.Now()
		q.freeFinished()
	}()
}

// freeFinished frees the places of the finished lookups, and starts the next batch.
func (q *localQueue) freeFinished() {
	for range q.finished.Swap(0) {
		q.queue.turns.Leave()
	}
}
