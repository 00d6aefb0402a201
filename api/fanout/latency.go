package fanout

import (
	"sync/atomic"
	"time"
)

// The timeout for a backend adapts to the pool. It is the median latency of all backends multiplied by timeoutFactor,
// but at least minTimeout. A single slow backend therefore adds little delay, while a pool that is slow overall gets
// the time that it needs.
const (
	timeoutFactor  = 32
	minTimeout     = 200 * time.Millisecond
	initialTimeout = time.Second // applies until a latency has been measured
)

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

// addLatency adds a latency sample to the backend's exponential moving average, and returns the new average. Concurrent
// calls may lose a sample.
func (s *state) addLatency(d time.Duration) time.Duration {
	mean := s.mean.Load()
	if mean == 0 {
		mean = int64(d)
	}
	mean = max(mean+(int64(d)-mean)/16, 1)
	s.mean.Store(mean)
	return time.Duration(mean)
}

// adaptiveTimeout returns the adaptive timeout for a backend's first result.
func (f *Finder) adaptiveTimeout() time.Duration {
	median := time.Duration(f.pace.Load())
	if median == 0 {
		return min(initialTimeout, f.timeout)
	}
	return min(max(timeoutFactor*median, minTimeout), f.timeout)
}
