package indexer

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/metrics"
	"github.com/signpost-index/signpost/store"
)

// pollMetrics are the metrics of publisherBook.
type pollMetrics struct {
	publishers *prometheus.GaugeVec `metric:"signpost_indexer_publishers" labels:"state" help:"Publishers that this indexer knows, by state: active, inactive (unresponsive, so its providers are hidden), removed or returning. If inactive grows, publishers are unreachable or this indexer has lost connectivity."`
	polls      prometheus.Counter   `metric:"signpost_indexer_polls_total" help:"Polls of publishers that have not been heard from."`
	removed    prometheus.Counter   `metric:"signpost_indexer_publishers_removed_total" help:"Publishers whose content was removed because they were unresponsive for too long (--remove-after)."`
}

func (m *pollMetrics) show(phases map[store.Phase]int) {
	for p := store.PhaseActive; p <= store.PhaseReturning; p++ {
		m.publishers.WithLabelValues(p.String()).Set(float64(phases[p]))
	}
}

// newAnnounceMetrics returns the counter of received announces, by transport ("direct" is HTTP) and result.
func newAnnounceMetrics(r prometheus.Registerer) *prometheus.CounterVec {
	m := metrics.New[struct {
		all *prometheus.CounterVec `metric:"signpost_indexer_announces_total" labels:"way result" help:"Announces received by this indexer, by way (direct, which is HTTP, or gossip) and result: taken (accepted), repeated, refused or unavailable."`
	}](r).all
	for _, way := range []string{"direct", "gossip"} {
		for _, result := range []string{"taken", "repeated", "refused", "unavailable"} {
			m.WithLabelValues(way, result)
		}
	}
	return m
}
