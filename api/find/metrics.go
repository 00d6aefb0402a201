package find

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// handlerMetrics holds the metrics of a handler.
type handlerMetrics struct {
	seconds   *prometheus.HistogramVec
	results   prometheus.Counter
	missed    prometheus.Counter
	partial   prometheus.Counter
	undecided prometheus.Counter
	failed    prometheus.Counter
	oversized prometheus.Counter
	denied    prometheus.Counter

	// These are the series of the seconds histogram for the hot paths, resolved in advance.
	line, cid, multihash prometheus.Observer
}

// newHandlerMetrics creates the metrics and registers them with reg, which may be nil.
func newHandlerMetrics(reg prometheus.Registerer) *handlerMetrics {
	factory := promauto.With(reg)
	m := &handlerMetrics{
		seconds: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "signpost_find_request_seconds",
			Help:    "Seconds to send the complete response to a lookup, by endpoint.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2.5, 12),
		}, []string{"endpoint"}),
		results: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_find_results_total",
			Help: "Results returned by lookups.",
		}),
		missed: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_find_missed_total",
			Help: "Lookups answered with 404: every indexer that may have the multihash reported that it does not.",
		}),
		partial: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_find_partial_total",
			Help: "Lookups with a partial response, because an indexer that may have more results did not respond. " +
				"signpost_fanout_backend_failures_total shows which one.",
		}),
		undecided: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_find_undecided_total",
			Help: "Lookups answered with 503: nothing was found, and an indexer that may have the multihash did not respond. " +
				"signpost_fanout_backend_failures_total shows which one.",
		}),
		failed: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_find_failed_total",
			Help: "Lookups answered with 500 or aborted because of an error in this daemon. " +
				"Its log says why; on an indexer, signpost store check finds damage.",
		}),
		oversized: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_find_oversized_total",
			Help: "Results omitted from an NDJSON response because they exceed the maximum line length (64 KiB).",
		}),
		denied: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_find_denied_total",
			Help: "Lookups of keys that are on the denylist of this daemon or of an indexer. They return 410, " +
				"or abort a streamed response.",
		}),
	}
	m.line = m.seconds.WithLabelValues("line")
	m.cid = m.seconds.WithLabelValues("cid")
	m.multihash = m.seconds.WithLabelValues("multihash")
	return m
}

// measured wraps h to record request durations under the given endpoint label.
func (m *handlerMetrics) measured(endpoint string, h http.Handler) http.Handler {
	seconds := m.seconds.WithLabelValues(endpoint)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer observe(seconds, time.Now())
		h.ServeHTTP(w, r)
	})
}

func observe(seconds prometheus.Observer, since time.Time) {
	seconds.Observe(time.Since(since).Seconds())
}
