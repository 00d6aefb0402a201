package ingest

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/signpost-index/signpost/internal/metrics"
	"github.com/signpost-index/signpost/store"
)

type counts struct {
	ads                *prometheus.CounterVec   `metric:"signpost_ingest_ads_total" labels:"verdict" help:"Processed advertisements, by verdict: applied, superseded, rejected, skipped-frozen or marked-done. rejected should be rare."`
	adsDelayed         prometheus.Counter       `metric:"signpost_ingest_ads_delayed_total" help:"Failed attempts to apply an advertisement that the indexer will retry, mostly because a publisher does not serve the entries. signpost status --publisher names the advertisements."`
	adsKnown           prometheus.Counter       `metric:"signpost_ingest_ads_known_total" help:"Advertisements not fetched because they were already applied as part of another publisher's chain."`
	adsWalked          prometheus.Counter       `metric:"signpost_ingest_ads_walked_total" help:"Advertisements scanned while walking back along chains."`
	gaps               prometheus.Counter       `metric:"signpost_ingest_gaps_total" help:"Walks back along a chain that ended at an advertisement that is missing or cannot be decoded. signpost ad skip skips such an advertisement."`
	blocksFetched      prometheus.Counter       `metric:"signpost_ingest_fetched_blocks_total" help:"Blocks fetched from publishers and mirrors."`
	bytesFetched       prometheus.Counter       `metric:"signpost_ingest_fetched_bytes_total" help:"Bytes of blocks fetched from publishers."`
	fetchSeconds       prometheus.Histogram     `metric:"signpost_ingest_fetch_seconds" buckets:"0.0005 4 10" help:"Seconds to fetch a complete block."`
	multihashesSkipped prometheus.Counter       `metric:"signpost_ingest_multihashes_skipped_total" help:"Multihashes dropped because they cannot be decoded or exceed the size limits. If it grows, publishers are sending malformed entries."`
	maybeRepeated      prometheus.Counter       `metric:"signpost_ingest_maybe_repeated_multihashes_total" help:"Upper bound of multihashes that this indexer and a publisher's former owner both store, because an update repeated its entries."`
	overAllowance      prometheus.Counter       `metric:"signpost_ingest_over_allowance_total" help:"Times a publisher was paused because it exceeded --publisher-ads or --publisher-bytes. Its last error says when it resumes."`
	syncsDone          prometheus.Counter       `metric:"signpost_ingest_syncs_done_total" help:"Sync sessions with a publisher that ended without an error."`
	syncsFailed        prometheus.Counter       `metric:"signpost_ingest_syncs_failed_total" help:"Sync sessions with a publisher that ended with an error. If it grows, publishers are unreachable; signpost status shows their last errors."`
	syncSeconds        prometheus.Histogram     `metric:"signpost_ingest_sync_seconds" buckets:"0.01 4 10" help:"Duration in seconds of sync sessions with a publisher."`
	stageSeconds       *prometheus.HistogramVec `metric:"signpost_ingest_stage_seconds" labels:"stage" buckets:"0.001 4 12" help:"Seconds an advertisement took from one stage to another, by stage: announced to scanned, scanned to fetched, fetched to indexed, announced to indexed."`
	mirrorFiles        prometheus.Counter       `metric:"signpost_ingest_mirror_files_total" help:"Advertisements written to --mirror."`
	mirrorFailed       prometheus.Counter       `metric:"signpost_ingest_mirror_failed_total" help:"Failed writes to --mirror: these advertisements are missing there. Check its directory or bucket."`
	mirrorBlocks       prometheus.Counter       `metric:"signpost_ingest_mirror_blocks_total" help:"Blocks read from --mirror-from instead of from the publisher."`
	mirrorUnread       prometheus.Counter       `metric:"signpost_ingest_mirror_unread_total" help:"Failed reads of --mirror-from, not counting missing blocks. Check its directory, bucket or server."`
	multihashes        atomic.Uint64            // value of signpost_ingest_multihashes_total
}

func newCounts(reg prometheus.Registerer) *counts {
	m := metrics.New[counts](reg)
	promauto.With(reg).NewCounterFunc(prometheus.CounterOpts{
		Name: "signpost_ingest_multihashes_total", Help: "Multihashes read from entries.",
	}, func() float64 { return float64(m.multihashes.Load()) })
	return m
}

// applied counts an ad under its outcome.
func (m *counts) applied(v store.Verdict) { m.ads.WithLabelValues(v.String()).Inc() }

// MirrorFailures returns the counters of failed mirror writes and failed mirror reads.
func (i *Ingester) MirrorFailures() []prometheus.Collector {
	return []prometheus.Collector{i.metrics.mirrorFailed, i.metrics.mirrorUnread}
}

// Multihashes returns the number of multihashes read from entries since Open.
func (i *Ingester) Multihashes() uint64 { return i.metrics.multihashes.Load() }
