package fanout

import (
	"context"
	"errors"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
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
	// refusals has one element for each prompt refusal that is allowed. Each lookup that leaves the queue allows another, so that refusals
	// cannot take all of the CPU time.
	refusals chan struct{}
	metrics  *finderMetrics
}

func newQueue(running int, metrics *finderMetrics) *queue {
	return &queue{turns: fair.NewQueue(running, maxQueued), refusals: make(chan struct{}, running), metrics: metrics}
}

// admission is the permission for one lookup to run.
type admission struct{ turns *fair.Queue }

// leave admits the next lookup. Only the first call has an effect.
func (a *admission) leave() {
	if a.turns != nil {
		a.turns.Leave()
		a.turns = nil
	}
}

// enter waits until a lookup may run. It returns false if the lookup is refused or ctx ends.
func (q *queue) enter(ctx context.Context) (admission, bool) {
	if q.turns.TryEnter() {
		return admission{q.turns}, true
	}
	waiting, cancel := context.WithTimeout(ctx, maxQueueTime)
	defer cancel()
	err := q.turns.Enter(waiting)
	if err == nil {
		q.metrics.delayed.Inc()
		wait.Wake(q.refusals)
		return admission{q.turns}, true
	}
	if errors.Is(err, fair.ErrFull) {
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
