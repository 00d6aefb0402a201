package engine

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

// storeMetrics holds the metrics of one store. They are updated even if no registerer is configured.
type storeMetrics struct {
	Puts             prometheus.Counter
	Commits          *prometheus.CounterVec
	finds            *prometheus.CounterVec
	ReadErrors       prometheus.Counter
	backgroundErrors prometheus.Counter
	stalls           prometheus.Counter
	Reclaimed        prometheus.Counter
	failed           prometheus.Gauge
	recoveries       prometheus.Counter
	noSpace          prometheus.Gauge
	syncSeconds      prometheus.Histogram
	durableSeconds   prometheus.Histogram
	followSeconds    prometheus.Histogram

	Hits, Misses, FindErrors prometheus.Counter // the children of m.finds, one for each value of the result label

	*prometheus.Registry // contains these metrics and those of the layers above
}

func newMetrics() *storeMetrics {
	registry := prometheus.NewRegistry()
	factory := promauto.With(registry)
	m := &storeMetrics{
		Registry: registry,
		Puts: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_store_puts_total",
			Help: "Multihashes added to the index, not counting duplicates within a batch.",
		}),
		Commits: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_store_commits_total",
			Help: "Advertisements committed, by verdict.",
		}, []string{"verdict"}),
		finds: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_store_finds_total",
			Help: "Multihashes looked up, by result: hit, miss or error.",
		}, []string{"result"}),
		ReadErrors: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_store_read_errors_total",
			Help: "Failed reads whose error could not be returned to a caller. If it grows, the disk is failing or damaged: " +
				"run signpost store check.",
		}),
		backgroundErrors: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_store_background_errors_total",
			Help: "Failed flushes and compactions, and corrupt files. If it grows, the disk is failing or damaged: the log " +
				"names the file.",
		}),
		stalls: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_store_write_stalls_total",
			Help: "Times that writes waited for the database to catch up. If it grows, the disk is too slow.",
		}),
		Reclaimed: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_store_reclaimed_total",
			Help: "Postings of removed records whose space was reclaimed.",
		}),
		failed: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_store_failed",
			Help: "1 after a failed write: the indexer stores nothing until the disk recovers, but still answers lookups.",
		}),
		recoveries: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_store_recoveries_total",
			Help: "Times the store recovered from a failed write. If it grows, the disk is failing intermittently.",
		}),
		noSpace: factory.NewGauge(prometheus.GaugeOpts{
			Name: "signpost_store_no_space",
			Help: "1 while less than --disk-reserve is free, so that the indexer ingests no new content. Free space on the " +
				"store's file system.",
		}),
		syncSeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "signpost_store_sync_seconds",
			Help:    "Duration in seconds of syncs of the write-ahead log.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14),
		}),
		durableSeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "signpost_store_durable_seconds",
			Help:    "Seconds from a commit until it was durable, measured for the oldest commit in each sync of the write-ahead log.",
			Buckets: prometheus.ExponentialBuckets(0.001, 2, 14),
		}),
		followSeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "signpost_store_follow_seconds",
			Help:    "Seconds that each sync of the store waited for frontends to acknowledge updates to their filters.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 2, 14),
		}),
	}
	m.Hits = m.finds.WithLabelValues("hit")
	m.Misses = m.finds.WithLabelValues("miss")
	m.FindErrors = m.finds.WithLabelValues("error")
	return m
}

// register registers all metrics on the store's registerer, if it has one.
func (m *storeMetrics) register(s *DB) error {
	if s.Config.Registerer == nil {
		return nil
	}
	gauge := func(name, help string, f func() float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "signpost_store_" + name, Help: help}, f)
	}
	m.MustRegister(
		gauge("disk_bytes", "Bytes of the store on disk, write-ahead log included.", func() float64 { return float64(s.DiskUsage()) }),
		gauge("durable_lag_seconds",
			"Age in seconds of the oldest commit that is not durable. Above 5, the disk is not keeping up.",
			func() float64 { return s.Syncer.lag().Seconds() }),
		gauge("followers",
			"Frontends that keep a filter of this indexer's multihashes. They skip this indexer in lookups of other multihashes.",
			func() float64 { return float64(s.tail.count(time.Now())) }),
		gauge("garbage_postings", "Postings of removed records whose space is not yet reclaimed. "+
			"If it stays above a fifth of signpost_store_postings, reclaiming is failing: see the log.",
			func() float64 { t, _ := s.Counts(); return float64(t.Garbage) }),
		gauge("postings", "Postings in the index: multihashes of committed advertisements, without removed ones.",
			func() float64 { t, _ := s.Counts(); return float64(t.Postings) }),
		gauge("records", "Records in the store: pairs of provider and context ID with metadata.",
			func() float64 { t, _ := s.Counts(); return float64(t.Records) }),
	)
	if err := s.Config.Registerer.Register(m); err != nil {
		return fmt.Errorf("register store metrics: %w", err)
	}
	return nil
}
