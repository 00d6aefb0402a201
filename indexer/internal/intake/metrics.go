package intake

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// newAnnounceMetrics returns the counter of received announces, by transport ("direct" is HTTP) and result.
func newAnnounceMetrics(r prometheus.Registerer) *prometheus.CounterVec {
	m := promauto.With(r).NewCounterVec(prometheus.CounterOpts{
		Name: "signpost_indexer_announces_total",
		Help: "Announces received by this indexer, by way and result. The way is direct (HTTP) or gossip. " +
			"The result is taken (accepted), repeated, refused or unavailable.",
	}, []string{"way", "result"})
	for _, way := range []string{"direct", "gossip"} {
		for _, result := range []string{"taken", "repeated", "refused", "unavailable"} {
			m.WithLabelValues(way, result)
		}
	}
	return m
}
