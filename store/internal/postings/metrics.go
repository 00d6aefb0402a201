package postings

import (
	"github.com/cockroachdb/pebble/v2"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/signpost-index/signpost/store/internal/database"
)

// indexMetrics holds the metrics of an index.
type indexMetrics struct {
	flushed          prometheus.Counter
	flushErrors      prometheus.Counter
	splits           prometheus.Counter
	throttled        prometheus.Counter
	backgroundErrors prometheus.Counter
	salvages         prometheus.Counter

	*prometheus.Registry // contains all metrics, so that they can be registered as one collector
}

func newMetrics(x *Index) *indexMetrics {
	registry := prometheus.NewRegistry()
	factory := promauto.With(registry)
	m := &indexMetrics{
		Registry: registry,
		flushed: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_postings_flushed_total",
			Help: "Postings written from memory to disk.",
		}),
		flushErrors: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_postings_flush_errors_total",
			Help: "Failed writes of the index to disk, which are retried. If it grows, the disk is failing.",
		}),
		splits: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_postings_splits_total",
			Help: "Page files that the index has written. They store compacted postings, so that a lookup reads only one page.",
		}),
		throttled: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_postings_throttled_seconds_total",
			Help: "Seconds that flushes of the index waited for compactions. If it grows fast, ingest is ahead of the disk " +
				"and is slowed down.",
		}),
		backgroundErrors: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_postings_background_errors_total",
			Help: "Failed background operations of the index's database. If it grows, the disk is failing.",
		}),
		salvages: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_postings_salvages_total",
			Help: "Times that damaged parts of the index were dropped. Above 0, postings were lost to disk damage: see " +
				"signpost_postings_lost_ratio.",
		}),
	}
	m.MustRegister(
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "signpost_postings_bytes", Help: "Bytes of the index on disk."},
			func() float64 { return float64(x.DiskBytes()) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "signpost_postings_paced_seconds_total", Help: "Seconds that ingest, " +
			"flushes and compactions spent yielding to lookups, summed over workers. " +
			"This background work can always use half of the CPUs."},
			x.pace.pausedSeconds),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "signpost_postings_lost_ratio", Help: "Fraction of the index, from 0 to 1, " +
			"in which postings were lost to disk damage. A lookup that finds nothing in that part fails. Replace a failing disk, " +
			"then run signpost store reindex."}, x.LostShare))
	return m
}

// DiskBytes returns the size of the index on disk, or 0 if the index is closed.
func (x *Index) DiskBytes() uint64 {
	if x.acquireOpen() != nil {
		return 0
	}
	defer x.releaseOpen()
	return x.diskBytes(x.db.Metrics())
}

// LiveBytes is like DiskBytes, without temporary files. LiveBytes is internal to Signpost, and may change.
func (x *Index) LiveBytes() int64 {
	if x.acquireOpen() != nil {
		return 0
	}
	defer x.releaseOpen()
	// Read the pages first. A concurrent compaction of buckets into pages is then not counted twice.
	var pages int64
	for _, p := range x.meta.Load().files() {
		pages += int64(p.bytes)
	}
	return pages + database.LiveBytes(x.db.Metrics())
}

func (x *Index) diskBytes(m *pebble.Metrics) uint64 {
	bytes := m.DiskSpaceUsage()
	for _, p := range x.meta.Load().files() {
		bytes += p.bytes
	}
	return bytes
}

// LostShare returns the fraction of the hash space, from 0 to 1, in which postings were lost.
func (x *Index) LostShare() float64 { return x.meta.Load().lost.share() }
