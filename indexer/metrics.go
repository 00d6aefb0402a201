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

// lagMetrics are the metrics of lagWatch.
type lagMetrics struct {
	longest *prometheus.GaugeVec     `metric:"signpost_indexer_publisher_lag_seconds" labels:"publisher" help:"Seconds for which a publisher has made no progress while advertisements are waiting, by publisher, for the 20 longest. signpost status --publisher says why."`
	all     *prometheus.HistogramVec `metric:"signpost_indexer_publishers_lag_seconds" buckets:"1 10 60 300 1800 3600 21600 86400 604800" help:"Current lag of all publishers in seconds; 0 if no advertisements are waiting."`
	pending prometheus.Gauge         `metric:"signpost_indexer_pending_ads" help:"Known advertisements of all publishers that are waiting to be applied."`
	gaps    prometheus.Gauge         `metric:"signpost_indexer_publishers_with_gap" help:"Publishers whose chain has a gap at an advertisement that cannot be fetched or decoded. signpost ad skip skips such an advertisement."`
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
	m.gaps.Set(float64(v.gaps))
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
