package fanout

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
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

// queue admits lookups in order of arrival. In an overload, they wait here instead of at the backends, which would otherwise time out and
// miss their polls as if they had failed. It is safe for concurrent use.
type queue struct {
	running chan struct{} // one element for each admitted lookup
	// refusals has one element for each prompt refusal that is allowed. Each lookup that leaves the queue allows another, so that refusals
	// cannot take all of the CPU time.
	refusals chan struct{}
	waiting  atomic.Int32
	metrics  *finderMetrics
}

func newQueue(running int, metrics *finderMetrics) *queue {
	return &queue{running: make(chan struct{}, running), refusals: make(chan struct{}, running), metrics: metrics}
}

// admission is the permission for one lookup to run.
type admission struct{ running chan struct{} }

// leave admits the next lookup. Only the first call has an effect.
func (a *admission) leave() {
	if a.running != nil {
		<-a.running
		a.running = nil
	}
}

// enter waits until a lookup may run. It returns false if the lookup is refused or ctx ends.
func (q *queue) enter(ctx context.Context) (admission, bool) {
	select {
	case q.running <- struct{}{}:
		return admission{q.running}, true
	default:
	}
	timeout := time.NewTimer(maxQueueTime)
	defer timeout.Stop()
	var running, refusals chan struct{} // the lookup waits for one of them
	if q.waiting.Add(1) <= maxQueued {
		defer q.waiting.Add(-1)
		running = q.running
	} else {
		q.waiting.Add(-1)
		refusals = q.refusals
	}
	select {
	case running <- struct{}{}:
		q.metrics.delayed.Inc()
		wait.Wake(q.refusals)
		return admission{q.running}, true
	case <-ctx.Done():
		return admission{}, false
	case <-refusals:
	case <-timeout.C:
	}
	q.metrics.refused.Inc()
	return admission{}, false
}
