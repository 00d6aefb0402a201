package ingest

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/signpost-index/signpost/internal/features/mirror"

	"github.com/signpost-index/signpost/store"
)

// ingestMetrics holds the metrics of an Ingester.
type ingestMetrics struct {
	ads                *prometheus.CounterVec
	adsDelayed         prometheus.Counter
	adsWalked          prometheus.Counter
	gaps               prometheus.Counter
	blocksFetched      prometheus.Counter
	bytesFetched       prometheus.Counter
	fetchSeconds       prometheus.Histogram
	multihashesSkipped prometheus.Counter
	overAllowance      prometheus.Counter
	syncsDone          prometheus.Counter
	syncsFailed        prometheus.Counter
	syncSeconds        prometheus.Histogram
	stageSeconds       *prometheus.HistogramVec
	mirrorFailed       prometheus.CounterFunc
	mirrorBlocks       prometheus.Counter
	mirrorUnread       prometheus.Counter
	multihashes        atomic.Uint64 // value of signpost_ingest_multihashes_total
}

// newIngestMetrics creates the metrics and registers them with reg, which may be nil.
func newIngestMetrics(reg prometheus.Registerer, mirrorStatus func() mirror.Status) *ingestMetrics {
	factory := promauto.With(reg)
	m := &ingestMetrics{
		ads: factory.NewCounterVec(prometheus.CounterOpts{
			Name: "signpost_ingest_ads_total",
			Help: "Processed advertisements, by verdict: applied, superseded, rejected, skipped-frozen or marked-done. " +
				"rejected should be rare.",
		}, []string{"verdict"}),
		adsDelayed: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_ads_delayed_total",
			Help: "Failed attempts to apply an advertisement that the indexer will retry, mostly because a publisher does not " +
				"serve the entries. signpost status --publisher names the advertisements.",
		}),
		adsWalked: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_ads_walked_total",
			Help: "Advertisements read while walking publishers' chains backwards from the head.",
		}),
		gaps: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_gaps_total",
			Help: "Chain walks that stopped early, because an advertisement is missing or cannot be decoded. " +
				"signpost ad skip skips such an advertisement.",
		}),
		blocksFetched: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_fetched_blocks_total",
			Help: "Blocks fetched from publishers and mirrors.",
		}),
		bytesFetched: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_fetched_bytes_total",
			Help: "Bytes of blocks fetched from publishers.",
		}),
		fetchSeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "signpost_ingest_fetch_seconds",
			Help:    "Seconds to fetch a complete block.",
			Buckets: prometheus.ExponentialBuckets(0.0005, 4, 10),
		}),
		multihashesSkipped: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_multihashes_skipped_total",
			Help: "Multihashes dropped because they cannot be decoded or exceed the size limits. " +
				"If it grows, publishers are sending malformed entries.",
		}),
		overAllowance: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_over_allowance_total",
			Help: "Times a publisher was paused because it exceeded --publisher-ads or --publisher-bytes. " +
				"The publisher's last error says when ingestion resumes.",
		}),
		syncsDone: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_syncs_done_total",
			Help: "Sync sessions with a publisher that ended without an error.",
		}),
		syncsFailed: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_syncs_failed_total",
			Help: "Sync sessions with a publisher that ended with an error. " +
				"If it grows, publishers are unreachable; signpost status shows their last errors.",
		}),
		syncSeconds: factory.NewHistogram(prometheus.HistogramOpts{
			Name:    "signpost_ingest_sync_seconds",
			Help:    "Duration in seconds of sync sessions with a publisher.",
			Buckets: prometheus.ExponentialBuckets(0.01, 4, 10),
		}),
		stageSeconds: factory.NewHistogramVec(prometheus.HistogramOpts{
			Name: "signpost_ingest_stage_seconds",
			Help: "Seconds that an advertisement spent between two ingest stages. The stage label is \"announced to scanned\", " +
				"\"scanned to fetched\", \"fetched to indexed\" or \"announced to indexed\".",
			Buckets: prometheus.ExponentialBuckets(0.001, 4, 12),
		}, []string{"stage"}),
		mirrorFailed: factory.NewCounterFunc(prometheus.CounterOpts{
			Name: "signpost_ingest_mirror_failed_total",
			Help: "Failed writes to --mirror: these advertisements are missing from the mirror. Check its directory or bucket.",
		}, func() float64 { return float64(mirrorStatus().Missed) }),
		mirrorBlocks: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_mirror_blocks_total",
			Help: "Blocks read from --mirror-from instead of from the publisher.",
		}),
		mirrorUnread: factory.NewCounter(prometheus.CounterOpts{
			Name: "signpost_ingest_mirror_unread_total",
			Help: "Failed reads of --mirror-from, not counting missing blocks. Check its directory, bucket or server.",
		}),
	}
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "signpost_ingest_multihashes_total",
		Help: "Multihashes read from entries.",
	}, func() float64 { return float64(m.multihashes.Load()) })
	factory.NewCounterFunc(prometheus.CounterOpts{
		Name: "signpost_ingest_mirror_files_total",
		Help: "Advertisements written to --mirror.",
	}, func() float64 { return float64(mirrorStatus().Written) })
	factory.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "signpost_ingest_mirror_queued_ads",
		Help: "Advertisements that wait in the spool to be written to --mirror. It grows while the mirror is down or too slow.",
	}, func() float64 { return float64(mirrorStatus().Queued) })
	for _, stage := range []string{"announced to scanned", "scanned to fetched", "fetched to indexed", "announced to indexed"} {
		m.stageSeconds.WithLabelValues(stage) // a rate omits the first advertisements unless the series starts at zero
	}
	return m
}

// applied increments the counter of ads with the outcome v.
func (m *ingestMetrics) applied(v store.Verdict) { m.ads.WithLabelValues(v.String()).Inc() }

// MirrorFailures returns the counters of failed mirror writes and failed mirror reads.
func (i *Ingester) MirrorFailures() []prometheus.Collector {
	return []prometheus.Collector{i.metrics.mirrorFailed, i.metrics.mirrorUnread}
}

// Multihashes returns the number of multihashes read from entries since Open.
func (i *Ingester) Multihashes() uint64 { return i.metrics.multihashes.Load() }
