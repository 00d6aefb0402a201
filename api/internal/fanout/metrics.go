package fanout

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// finderMetrics holds the metrics of a Finder.
type finderMetrics struct {
	backends prometheus.Gauge
	seconds  *prometheus.HistogramVec
	failures *prometheus.CounterVec
	skipped  *prometheus.CounterVec
	open     *prometheus.GaugeVec
	spare    prometheus.Gauge
	reserve  prometheus.Gauge
	hedged   prometheus.Counter
	delayed  prometheus.Counter
	refused  prometheus.Counter
	spared   prometheus.Counter
	doubted  prometheus.Counter
	again    *prometheus.CounterVec
}

// newFinderMetrics creates the metrics and registers them with reg, which may be nil.
func newFinderMetrics(reg prometheus.Registerer) *finderMetrics {
	factory := promauto.With(reg)
	return &finderMetrics{
		backends: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_fanout_backends",
			Help: "Indexers that this frontend queries.",
		}),
		seconds: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "signpost_fanout_backend_seconds",
			Help:    "Duration in seconds of requests to an indexer, including failed ones, by backend (the indexer's find URL).",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2.5, 12),
		}, []string{"backend"}),
		failures: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_fanout_backend_failures_total",
			Help: "Requests to an indexer that failed or timed out, by backend (the indexer's find URL).",
		}, []string{"backend"}),
		skipped: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_fanout_backend_skipped_total",
			Help: "Requests that were not sent to an indexer because its circuit breaker was open, by backend (the indexer's find URL).",
		}, []string{"backend"}),
		open: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_fanout_backend_open",
			Help: "1 while an indexer's circuit breaker is open, by backend (the indexer's find URL). " +
				"This frontend then queries the indexer only once a second.",
		}, []string{"backend"}),
		spare: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_fanout_spare_backends",
			Help: "Indexers whose content is all replicated on other indexers. " +
				"The failure of one such indexer does not make responses partial. With two complete replicas, every indexer is counted.",
		}),
		reserve: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_fanout_reserve_backends",
			Help: "Indexers that a lookup leaves out because it queries other replicas of their content. " +
				"It is 0 while an indexer is down or behind, or while the indexers' policies or denylists differ.",
		}),
		hedged: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_fanout_hedged_total",
			Help: "Lookups that also queried the replicas that they had left out, because an indexer failed or was slow.",
		}),
		delayed: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_fanout_delayed_total",
			Help: "Lookups that had to wait because too many others were querying the indexers.",
		}),
		refused: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_fanout_refused_total",
			Help: "Lookups that were refused because too many others were waiting to query the indexers.",
		}),
		spared: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_fanout_spared_total",
			Help: "Requests to indexers that this frontend skipped, because the indexer's filter showed that it does not have " +
				"the multihash.",
		}),
		doubted: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_fanout_doubted_total",
			Help: "Requests that this frontend sent to verify an indexer's filter. " +
				"It verifies one in a thousand lookups that found nothing.",
		}),
		again: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_fanout_again_total",
			Help: "Lookups answered without querying an indexer, by answer: kept (cached from an earlier lookup, see --cache-for).",
		}, []string{"answer"}),
	}
}

// forget deletes the series of a backend that has been removed.
func (m *finderMetrics) forget(backend string) {
	m.seconds.DeleteLabelValues(backend)
	m.failures.DeleteLabelValues(backend)
	m.skipped.DeleteLabelValues(backend)
	m.open.DeleteLabelValues(backend)
}
