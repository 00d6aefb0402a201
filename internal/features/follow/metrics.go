package follow

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/signpost-index/signpost/api/admin"
)

// followMetrics holds the metrics of a Follower. The label "index" is the URL of a followed index.
type followMetrics struct {
	publishers *prometheus.GaugeVec
	lag        *prometheus.GaugeVec
	pending    *prometheus.GaugeVec
	rate       *prometheus.GaugeVec
	done       *prometheus.GaugeVec
	left       *prometheus.GaugeVec
	requests   *prometheus.CounterVec
}

// newFollowMetrics creates the metrics and registers them with reg, which may be nil.
func newFollowMetrics(reg prometheus.Registerer) *followMetrics {
	factory := promauto.With(reg)
	return &followMetrics{
		publishers: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_follow_publishers",
			Help: "Publishers listed by an index in --follow, by state: caught_up, behind, incomplete, unreachable, " +
				"excluded by the policy, or no_publisher.",
		}, []string{"index", "state"}),
		lag: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_follow_lag_seconds",
			Help: "Longest time, among reachable publishers, for which ingestion has been behind an index in --follow.",
		}, []string{"index"}),
		pending: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_follow_pending_ads",
			Help: "Known advertisements that must still be applied to catch up with an index in --follow.",
		}, []string{"index"}),
		rate: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_follow_ads_per_second",
			Help: "Advertisements applied per second to catch up with an index in --follow, averaged over a minute.",
		}, []string{"index"}),
		done: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_follow_initial_sync_ratio",
			Help: "Estimated fraction of the initial sync that is done; 0 while the total is unknown, and 1 once it has finished.",
		}, []string{"index"}),
		left: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_follow_initial_sync_left_seconds",
			Help: "Estimated time until the initial sync finishes; 0 if it has finished or there is no estimate.",
		}, []string{"index"}),
		requests: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_follow_requests_total",
			Help: "Requests to an index in --follow, by result: ok or failed.",
		}, []string{"index", "result"}),
	}
}

// setGauges sets the gauges of one followed index.
func (m *followMetrics) setGauges(s admin.Followed) {
	m.publishers.WithLabelValues(s.URL, "caught_up").Set(float64(s.CaughtUp))
	m.publishers.WithLabelValues(s.URL, "behind").Set(float64(s.Behind))
	m.publishers.WithLabelValues(s.URL, "unreachable").Set(float64(s.Unreachable))
	m.publishers.WithLabelValues(s.URL, "excluded").Set(float64(s.Excluded))
	m.publishers.WithLabelValues(s.URL, "incomplete").Set(float64(s.Incomplete))
	m.publishers.WithLabelValues(s.URL, "no_publisher").Set(float64(s.NoPublisher))
	m.lag.WithLabelValues(s.URL).Set(s.LagSeconds)
	m.pending.WithLabelValues(s.URL).Set(float64(s.PendingAds))
	m.rate.WithLabelValues(s.URL).Set(s.AdsPerSecond)
	var initial admin.InitialSync
	if s.InitialSync != nil {
		initial = *s.InitialSync
	} else if s.CaughtUp+s.Incomplete > 0 {
		initial.Done = 1
	}
	m.done.WithLabelValues(s.URL).Set(initial.Done)
	m.left.WithLabelValues(s.URL).Set(initial.SecondsLeft)
}
