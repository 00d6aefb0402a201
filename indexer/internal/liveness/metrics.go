package liveness

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/signpost-index/signpost/store"
)

// pollMetrics are the metrics of Tracker.
type pollMetrics struct {
	publishers *prometheus.GaugeVec
	polls      prometheus.Counter
	removed    prometheus.Counter
}

func newMetrics(registerer prometheus.Registerer) *pollMetrics {
	factory := promauto.With(registerer)
	return &pollMetrics{
		publishers: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_indexer_publishers",
			Help: "Publishers that this indexer knows, by state: active, inactive (unresponsive, so its providers are hidden), " +
				"removed or returning. If inactive grows, publishers are unreachable or this indexer has lost connectivity.",
		}, []string{"state"}),
		polls: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_indexer_polls_total",
			Help: "Polls sent to publishers that have had no recent contact with this indexer.",
		}),
		removed: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_indexer_publishers_removed_total",
			Help: "Publishers whose content was removed because they were unresponsive for too long (--remove-after).",
		}),
	}
}

func (m *pollMetrics) show(phases map[store.Phase]int) {
	for p := store.PhaseActive; p <= store.PhaseReturning; p++ {
		m.publishers.WithLabelValues(p.String()).Set(float64(phases[p]))
	}
}
