package diskwatch

import (
	"math"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// watchMetrics are the metrics of Watch.
type watchMetrics struct {
	usage  prometheus.Gauge
	limit  prometheus.Gauge
	left   prometheus.Gauge
	near   prometheus.Gauge
	failed prometheus.Gauge
	used   *prometheus.GaugeVec
	total  *prometheus.GaugeVec
	free   *prometheus.GaugeVec
}

func newMetrics(registerer prometheus.Registerer) *watchMetrics {
	factory := promauto.With(registerer)
	m := &watchMetrics{
		usage: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_indexer_disk_usage_percent",
			Help: "Disk usage in percent of the fullest file system that the indexer writes to. " +
				"If the used percentage of --disk-quota is higher, that is reported instead.",
		}),
		limit: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_indexer_freeze_percent",
			Help: "Percent of disk in use at which the indexer freezes: --freeze-at, or less if --disk-reserve is reached " +
				"first. Negative: it never freezes automatically.",
		}),
		left: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_indexer_freeze_forecast_seconds",
			Help: "Estimated seconds until the indexer freezes: 0 if it is full, +Inf if usage is not growing. " +
				"The estimate uses the growth rate of the last hour, or of the last minute once 20 minutes or less are left. " +
				"Add an indexer when this is less than the time you need to provision one.",
		}),
		near: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_indexer_freeze_near",
			Help: "1 when the indexer is close to freezing: less than a day, or less than 10% of the disk, is left. Free disk space, " +
				"or add an indexer.",
		}),
		failed: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_indexer_disk_watch_failed",
			Help: "1 while the indexer cannot measure disk usage, or cannot save its frozen state. The log names the directory.",
		}),
		used: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_indexer_disk_used_bytes",
			Help: "Bytes in use on a file system that the indexer writes to, by dir (a directory on it).",
		}, []string{"dir"}),
		total: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_indexer_disk_total_bytes",
			Help: "Size in bytes of a file system that the indexer writes to, by dir (a directory on it).",
		}, []string{"dir"}),
		free: factory.NewGaugeVec(prometheus.GaugeOpts{
			Name: "signpost_indexer_disk_free_bytes",
			Help: "Bytes available to the indexer on a file system, by dir (a directory on it).",
		}, []string{"dir"}),
	}
	m.left.Set(math.Inf(1))
	return m
}

func (m *watchMetrics) show(r *report) {
	m.usage.Set(r.percent)
	m.limit.Set(r.effectiveLimit())
	m.near.Set(flag(r.near))
	m.failed.Set(flag(r.trouble != nil))
	v := r.tightest()
	switch {
	case v != nil && v.bytesUntilLimit(r.limit) <= 0:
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
