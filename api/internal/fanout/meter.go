package fanout

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"
)

// The timeout for a backend adapts to the pool. It is the median latency of all backends multiplied by timeoutFactor,
// but at least minTimeout. A single slow backend therefore adds little delay, while a pool that is slow overall gets
// the time that it needs.
const (
	timeoutFactor  = 32
	minTimeout     = 200 * time.Millisecond
	initialTimeout = time.Second // applies until a latency has been measured
)

// A lookup queries its reserve when it has waited for hedgeFactor times the median latency, and at least for minHedgeDelay. The factor
// keeps an overloaded pool from getting even more requests.
const (
	hedgeFactor   = 4
	minHedgeDelay = 20 * time.Millisecond
)

// maxInlineWait limits how long a lookup waits for one backend before it attends to the others, and to its context.
const maxInlineWait = 500 * time.Millisecond

// latencyEstimate is a running estimate of typical backend latency, in nanoseconds: the median of the backends' mean
// latencies. It is 0 until the first measurement.
type latencyEstimate struct{ atomic.Int64 }

// update moves the estimate toward the mean latency of the backend that has just responded. The estimate falls faster
// than it rises. If half of the responses are slow, the estimate therefore stays near the latency of the fast half.
func (p *latencyEstimate) update(mean time.Duration) {
	switch median := p.Load(); {
	case median == 0:
		p.CompareAndSwap(0, int64(mean))
	case int64(mean) > median:
		p.CompareAndSwap(median, min(2*median, int64(mean)))
	default:
		p.CompareAndSwap(median, max(median/4, int64(mean)))
	}
}

// meter measures the requests to backends, and derives timeouts from their latency. It is safe for concurrent use.
type meter struct {
	timeout time.Duration // see Config.Timeout
	pace    latencyEstimate
	metrics *finderMetrics
	hedges  *rate.Limiter // limits the lookups that query their reserve although no backend has failed
}

// observeLatency records how long a backend took to start its answer. A read in this process says nothing about the other backends, so it
// only provides the first estimate.
func (m *meter) observeLatency(l *link, took time.Duration) {
	if m.pace.Load() == 0 || !l.isLocal() {
		m.pace.update(l.addLatency(took))
	}
}

// observeAnswer records a complete answer that arrived in one piece.
func (m *meter) observeAnswer(l *link, took time.Duration) {
	m.observeLatency(l, took)
	l.seconds().Observe(took.Seconds())
}

// observe records one request to a backend in the metrics. It ignores a request that was cancelled because the client
// disconnected, which says nothing about the backend. It records no latency for a request that the circuit breaker
// skipped.
func (m *meter) observe(backend string, elapsed time.Duration, err error) {
	if errors.Is(err, context.Canceled) {
		return
	}
	if errors.Is(err, errOpen) {
		m.metrics.skipped.WithLabelValues(backend).Inc()
		return
	}
	m.metrics.seconds.WithLabelValues(backend).Observe(elapsed.Seconds())
	if err != nil && deniedBy(err) == nil { // a denial is not a failure
		m.metrics.failures.WithLabelValues(backend).Inc()
	}
}

// adaptiveTimeout returns the adaptive timeout for a backend's first result.
func (m *meter) adaptiveTimeout() time.Duration {
	median := time.Duration(m.pace.Load())
	if median == 0 {
		return min(initialTimeout, m.timeout)
	}
	return min(max(timeoutFactor*median, minTimeout), m.timeout)
}

// hedgeDelay returns how long a lookup waits before it also queries its reserve.
func (m *meter) hedgeDelay() time.Duration {
	return max(hedgeFactor*time.Duration(m.pace.Load()), minHedgeDelay)
}

// inlineWait returns how long a lookup waits for a backend before it starts a goroutine and a timer for it. They cost more than the
// query, so a pool that is merely busy must not need them.
func (m *meter) inlineWait() time.Duration {
	return min(hedgeFactor*time.Duration(m.pace.Load()), maxInlineWait, m.timeout/2)
}
