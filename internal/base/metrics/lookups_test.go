package metrics

import (
	"math"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// TestLookupMetricsAreCurrent checks that the figures cover only recent lookups and no other requests. A period without samples must be
// reported as unknown, not as zero.
func TestLookupMetricsAreCurrent(t *testing.T) {
	reg := prometheus.NewRegistry()
	buckets := prometheus.ExponentialBuckets(1, 2, 4)
	factory := promauto.With(reg)
	seconds := factory.NewHistogramVec(prometheus.HistogramOpts{Name: "signpost_find_request_seconds", Buckets: buckets}, []string{"endpoint"})
	routing := factory.NewHistogram(prometheus.HistogramOpts{Name: "signpost_routing_request_seconds", Buckets: buckets})
	put := func(label string, value float64, n int) {
		for range n {
			seconds.WithLabelValues(label).Observe(value)
		}
	}
	put("cid", 0.5, 1000)
	routing.Observe(0.5)
	r := Lookups{From: reg}
	now := time.Now()
	look := func(after time.Duration, perSecond, most float64) {
		t.Helper()
		now = now.Add(after)
		is := r.Look(now)
		if is == nil {
			is = &Rate{-1, 0}
		}
		if math.Abs(is.PerSecond-perSecond) > 1e-9 || math.Abs(is.Seconds99-most) > 1e-9 {
			t.Errorf("%+v, want %v a second, 99 of 100 within %v", *is, perSecond, most)
		}
	}
	look(0, -1, 0)
	put("cid", 0.5, 270)
	for range 30 {
		routing.Observe(3)
	}
	put("health", 7, 1000)
	look(30*time.Second, 10, 3.8)
	put("cid", 100, 30)
	look(time.Second, 10, 3.8)
	look(29*time.Second, 5.5, 8)
	look(rateWindow, 0, 0)
	look(2*rateWindow, -1, 0)

	// If an indexer hangs, a few slow lookups must show within seconds, despite the many fast ones in the same minute.
	put("cid", 0.5, 50_000)
	look(45*time.Second, 50_000.0/45, 0.99)
	put("cid", 3, 10)
	look(readInterval, 50_010.0/50, 3.98)
}
