package lag

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// lagMetrics are the metrics of Watch.
type lagMetrics struct {
	longest *prometheus.GaugeVec
	all     *prometheus.HistogramVec
	pending prometheus.Gauge
	gaps    prometheus.Gauge
}

func newMetrics(registerer prometheus.Registerer) *lagMetrics {
	factory := promauto.With(registerer)
	return &lagMetrics{
		longest: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_indexer_publisher_lag_seconds",
			Help: "Seconds for which a publisher has made no progress while advertisements are waiting, by publisher. " +
				"Only the 20 publishers with the longest lag are reported. signpost status --publisher says why.",
		}, []string{"publisher"}),
		all: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "signpost_indexer_publishers_lag_seconds",
			Help:    "Current lag of all publishers in seconds; 0 if no advertisements are waiting.",
			Buckets: []float64{1, 10, 60, 300, 1800, 3600, 21600, 86400, 604800},
		}, nil),
		pending: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_indexer_pending_ads",
			Help: "Known advertisements of all publishers that are waiting to be applied.",
		}),
		gaps: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_indexer_publishers_with_gap",
			Help: "Publishers whose chain has a gap at an advertisement that cannot be fetched or decoded. signpost ad skip " +
				"skips such an advertisement.",
		}),
	}
}

func (m *lagMetrics) show(v lagReport) {
	m.longest.Reset()
	for _, b := range v.behind[:min(len(v.behind), laggardsShown)] {
		m.longest.WithLabelValues(b.publisher.String()).Set(b.lag.Seconds())
	}
	m.all.Reset()
	all := m.all.WithLabelValues()
	for n := range v.publishers {
		lag := 0.0
		if n < len(v.behind) {
			lag = v.behind[n].lag.Seconds()
		}
		all.Observe(lag)
	}
	m.pending.Set(float64(v.pending))
	m.gaps.Set(float64(len(v.gaps)))
}
