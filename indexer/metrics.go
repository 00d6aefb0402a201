package indexer

import (
	"math"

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

// diskMetrics are the metrics of diskWatch.
type diskMetrics struct {
	usage  prometheus.Gauge     `metric:"signpost_indexer_disk_usage_percent" help:"Disk usage in percent: of the fullest file system that the indexer writes to, or of --disk-quota if that figure is higher."`
	limit  prometheus.Gauge     `metric:"signpost_indexer_freeze_percent" help:"Percent of disk in use at which the indexer freezes: --freeze-at, or less if --disk-reserve is reached first. Negative: it never freezes automatically."`
	left   prometheus.Gauge     `metric:"signpost_indexer_freeze_forecast_seconds" help:"Seconds until the indexer freezes at the growth rate of the last hour, or of the last minute if 20 minutes or less are left; 0 if it is full, +Inf if usage is not growing. Add an indexer when this is less than the time you need to provision one."`
	near   prometheus.Gauge     `metric:"signpost_indexer_freeze_near" help:"1 when the indexer is within 10% of the disk, or within a day, of freezing. Free disk space, or add an indexer."`
	failed prometheus.Gauge     `metric:"signpost_indexer_disk_watch_failed" help:"1 while the indexer cannot measure disk usage, or cannot write a freeze to disk. The log names the directory."`
	used   *prometheus.GaugeVec `metric:"signpost_indexer_disk_used_bytes" labels:"dir" help:"Bytes in use on a file system that the indexer writes to, by dir (a directory on it)."`
	total  *prometheus.GaugeVec `metric:"signpost_indexer_disk_total_bytes" labels:"dir" help:"Size in bytes of a file system that the indexer writes to, by dir (a directory on it)."`
	free   *prometheus.GaugeVec `metric:"signpost_indexer_disk_free_bytes" labels:"dir" help:"Bytes available to the indexer on a file system, by dir (a directory on it)."`
}

func newDiskMetrics(r prometheus.Registerer) *diskMetrics {
	m := metrics.New[diskMetrics](r)
	m.left.Set(math.Inf(1))
	return m
}

func (m *diskMetrics) show(r *diskReport) {
	m.usage.Set(r.percent)
	m.limit.Set(r.effectiveLimit())
	m.near.Set(flag(r.near))
	m.failed.Set(flag(r.trouble != nil))
	switch v := r.tightest(); {
	case v != nil && v.room(r.limit) <= 0:
		m.left.Set(0)
	case r.growing:
		m.left.Set(r.left.Seconds())
	default:
		m.left.Set(math.Inf(1))
	}
	for _, v := range r.volumes {
		if !v.quota {
			m.used.WithLabelValues(v.dirs[0]).Set(float64(v.usage.Used))
			m.total.WithLabelValues(v.dirs[0]).Set(float64(v.usage.Total))
			m.free.WithLabelValues(v.dirs[0]).Set(float64(v.usage.Free))
		}
	}
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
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
