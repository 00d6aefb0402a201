package engine

import (
	"fmt"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/signpost-index/signpost/internal/metrics"
)

// counts holds the metrics of one store. They are updated even if no registerer is configured.
type counts struct {
	Puts             prometheus.Counter     `metric:"signpost_store_puts_total" help:"Multihashes added to the index, not counting duplicates within a batch."`
	Commits          *prometheus.CounterVec `metric:"signpost_store_commits_total" labels:"verdict" help:"Advertisements committed, by verdict."`
	finds            *prometheus.CounterVec `metric:"signpost_store_finds_total" labels:"result" help:"Multihashes looked up, by result: hit, miss or error."`
	ReadErrors       prometheus.Counter     `metric:"signpost_store_read_errors_total" help:"Failed reads whose error could not be returned to a caller. If it grows, the disk is failing or damaged: run signpost store check."`
	backgroundErrors prometheus.Counter     `metric:"signpost_store_background_errors_total" help:"Failed flushes and compactions, and corrupt files. If it grows, the disk is failing or damaged: the log names the file."`
	stalls           prometheus.Counter     `metric:"signpost_store_write_stalls_total" help:"Times that writes waited for the database to catch up. If it grows, the disk is too slow."`
	Reclaimed        prometheus.Counter     `metric:"signpost_store_reclaimed_total" help:"Postings of removed records whose space was reclaimed."`
	failed           prometheus.Gauge       `metric:"signpost_store_failed" help:"1 after a failed write: the indexer stores nothing until the disk recovers, but still answers lookups."`
	recoveries       prometheus.Counter     `metric:"signpost_store_recoveries_total" help:"Times the store recovered from a failed write. If it grows, the disk is failing intermittently."`
	noSpace          prometheus.Gauge       `metric:"signpost_store_no_space" help:"1 while less than --disk-reserve is free, so that the indexer ingests no new content. Free space on the store's file system."`
	syncSeconds      prometheus.Histogram   `metric:"signpost_store_sync_seconds" buckets:"0.0005 2 14" help:"Duration in seconds of syncs of the write-ahead log."`
	durableSeconds   prometheus.Histogram   `metric:"signpost_store_durable_seconds" buckets:"0.001 2 14" help:"Age in seconds of the oldest commit in each sync, at the time it became durable."`
	followSeconds    prometheus.Histogram   `metric:"signpost_store_follow_seconds" buckets:"0.0005 2 14" help:"Seconds that a sync waited for all frontends with a filter of this indexer to acknowledge the new fingerprints."`

	Hits, Misses, FindErrors prometheus.Counter // children of finds

	*prometheus.Registry // contains these metrics and those of the layers above
}

func newCounts() *counts {
	m := &counts{Registry: prometheus.NewRegistry()}
	metrics.Fill(m, m)
	m.Hits, m.Misses, m.FindErrors = m.finds.WithLabelValues("hit"), m.finds.WithLabelValues("miss"), m.finds.WithLabelValues("error")
	return m
}

// register registers all metrics on the store's registerer, if it has one.
func (m *counts) register(s *DB) error {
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
			"Frontends that keep a filter of this indexer's multihashes, and so query it only for those that it may have.",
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
