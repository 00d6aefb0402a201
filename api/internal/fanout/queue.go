package fanout

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/network/fair"
)

const (
	// lookupsPerThread limits the lookups that query backends concurrently, for each unit of GOMAXPROCS. The daemons have two for each CPU.
	// A higher limit would lengthen the backends' queues, and a lower one would leave CPUs idle if the backends are distant.
	lookupsPerThread = 64
	// At most maxQueued further lookups wait, each for at most maxQueueTime. A refusal costs up to half as much as a lookup, so it is
	// better to delay clients that would retry immediately.
	maxQueued    = 2048
	maxQueueTime = 2 * time.Second
)

// queue admits lookups, and lets the waiting clients take turns. In an overload, lookups wait here instead of at the backends, which would
// otherwise time out and miss their polls as if they had failed. It is safe for concurrent use.
type queue struct {
	turns *fair.Queue
	// refusals has one element for each prompt refusal that is allowed. The lookups that leave the queue allow another, one for every
	// answersPerRefusal of them, so that refusals cannot take all of the CPU time.
	refusals          chan struct{}
	answersPerRefusal uint64
	delayed           atomic.Uint64 // the number of lookups that were admitted after a wait
	metrics           *finderMetrics
}

func newQueue(running int, metrics *finderMetrics) *queue {
	return &queue{turns: fair.NewQueue(running, maxQueued), refusals: make(chan struct{}, running), answersPerRefusal: 1, metrics: metrics}
}

// place is what a running lookup occupies in a queue.
type place interface{ Leave() }

// admission is the permission for one lookup to run.
type admission struct{ place place }

// leave admits the next lookup. Only the first call has an effect.
func (a *admission) leave() {
	if a.place != nil {
		a.place.Leave()
		a.place = nil
	}
}

// enter waits until a lookup may run. It returns false if the lookup is refused or ctx ends.
func (q *queue) enter(ctx context.Context) (admission, bool) {
	if q.turns.TryEnter() {
		return admission{q.turns}, true
	}
	return q.wait(ctx, false)
}

// wait is enter for a lookup that has found no free place. If overflow is true and the queue is full, the lookup runs without a place.
func (q *queue) wait(ctx context.Context, overflow bool) (admission, bool) {
	waiting, cancel := context.WithTimeout(ctx, maxQueueTime)
	defer cancel()
	err := q.turns.Enter(waiting)
	if err == nil {
		q.metrics.delayed.Inc()
		if q.delayed.Add(1)%q.answersPerRefusal == 0 {
			wait.Wake(q.refusals)
		}
		return admission{q.turns}, true
	}
	if errors.Is(err, fair.ErrFull) {
		if overflow {
			return admission{}, true
		}
		select {
		case <-q.refusals:
		case <-waiting.Done():
		}
	}
	if ctx.Err() == nil {
		q.metrics.refused.Inc()
	}
	return admission{}, false
}

// overloadError returns the error of a lookup that a queue has not admitted.
func overloadError(ctx context.Context) error {
	return partialError(ctx, []string{selection.Overloaded})
}
