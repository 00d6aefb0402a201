package fallback

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// hitsPeriod determines what RecentHits covers: the current period and the previous one.
const hitsPeriod = 30 * time.Minute

// stats counts lookups while the fallback is on.
type stats struct {
	localHits, remoteHits atomic.Uint64
	requests, failures    prometheus.Counter

	mu                sync.Mutex
	previous, current hitsSample // taken at the start of each period
}

type hitsSample struct {
	at            time.Time
	local, remote uint64
}

func newStats(reg prometheus.Registerer) *stats {
	s := new(stats)
	factory := promauto.With(reg)
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "signpost_fallback_local_hits_total",
		Help: "Lookups that this index answered from its own content while --fallback was set.",
	}, func() float64 { return float64(s.localHits.Load()) })
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "signpost_fallback_remote_hits_total",
		Help: "Lookups that were answered with results of the index in --fallback.",
	}, func() float64 { return float64(s.remoteHits.Load()) })
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "signpost_fallback_local_hit_ratio",
		Help: "Share of the hits of the last 30 to 60 minutes that did not need --fallback, from 0 to 1. It is 0 without hits.",
	}, func() float64 {
		local, remote := s.recentHits()
		return float64(local) / float64(max(local+remote, 1))
	})
	s.requests = factory.NewCounter(prometheus.CounterOpts{
		Name: "signpost_fallback_requests_total",
		Help: "Lookups sent to the index in --fallback.",
	})
	s.failures = factory.NewCounter(prometheus.CounterOpts{
		Name: "signpost_fallback_failures_total",
		Help: "Lookups that got no complete response from the index in --fallback, because of an error, a timeout or a rate limit.",
	})
	s.current.at = time.Now()
	return s
}

// recentHits returns the hits since the start of the previous period. Periods end here, so that lookups need not read the clock.
func (s *stats) recentHits() (local, remote uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := hitsSample{at: time.Now(), local: s.localHits.Load(), remote: s.remoteHits.Load()}
	if now.at.Sub(s.current.at) >= hitsPeriod {
		s.previous, s.current = s.current, now
	}
	return now.local - s.previous.local, now.remote - s.previous.remote
}

// RecentHits returns how many lookups of the last 30 to 60 minutes were answered by the local index and by the other one, provided
// that it is called regularly. Both are zero while the fallback is off.
func (f *Fallback) RecentHits() (local, remote uint64) {
	local, remote = f.stats.recentHits()
	if f.upstream.Load() == nil {
		return 0, 0
	}
	return local, remote
}
