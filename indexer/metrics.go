package indexer

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/metrics"
)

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
