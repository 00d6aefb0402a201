package e2e

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/e2e/internal/harness"
)

// stages lists, for each daemon, the metrics that must be positive after content has been announced and found.
var stages = map[string][]string{
	"assigner": {
		"signpost_assigner_announces_received_total", "signpost_assigner_announces_forwarded_total",
		"signpost_assigner_steps_total", "signpost_assigner_announce_taken_seconds_count",
	},
	"indexer": {
		"signpost_indexer_announces_total", "signpost_ingest_ads_walked_total", "signpost_ingest_fetched_blocks_total",
		"signpost_ingest_fetched_bytes_total", "signpost_ingest_fetch_seconds_count", "signpost_ingest_stage_seconds_count",
		"signpost_store_puts_total", "signpost_store_commits_total", "signpost_store_durable_seconds_count",
		"signpost_store_follow_seconds_count", "signpost_store_followers", "signpost_indexer_publishers_lag_seconds_count",
	},
	"frontend": {
		"signpost_filter_backends", "signpost_filter_received_bytes_total", "signpost_fanout_backend_seconds_count",
		"signpost_find_results_total", "signpost_find_request_seconds_count",
	},
}

// TestAnnounceStagesAreCounted checks that a metric records each stage from the receipt of an announce to the lookup.
func TestAnnounceStagesAreCounted(t *testing.T) {
	t.Parallel()
	dir := harness.WorkDir(t)
	secret := filepath.Join(dir, "secret")
	ix := harness.StartIndexer(t, dir, "indexer", "--assigned-only", "--index-secret", secret)
	p := &harness.Pool{Dir: dir, File: harness.WritePool(t, dir, ix)}
	p.StartAssigner(t, harness.AnyPort, "--listen-metrics", harness.AnyPort)
	fe := harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", p.File, "--index-secret", secret,
		"--listen-metrics", harness.AnyPort).AwaitReady()
	daemons := map[string]string{"assigner": p.Assigner.AwaitReady().Metrics, "indexer": ix.Admin, "frontend": fe.Metrics}
	harness.Eventually(t, "the frontend follows the indexer", func() error {
		return counted(scrape(t, daemons), "frontend", "signpost_filter_backends")
	})
	c := harness.NewChain(t, "is counted")
	mhs := harness.Multihashes("is counted", 10)
	c.Add("all", mhs)
	c.Announce(p.Announce)
	harness.UntilIndexed(t, ix.Ingest, c.Head)
	make(harness.Index).With(harness.NewHolding(c.ID, []byte("all"), harness.Bitswap), mhs).MustFind(t, fe.HTTP, "in the end")
	for daemon, metrics := range stages {
		for _, m := range metrics {
			harness.Eventually(t, m+" counts", func() error { return counted(scrape(t, daemons), daemon, m) })
		}
	}
}

// counted returns nil if some series of the instance's metric is positive.
func counted(s scrapes, instance, metric string) error {
	for series, v := range s {
		if name, _, _ := strings.Cut(series, "{"); name == metric && label(series, "instance") == instance && v > 0 {
			return nil
		}
	}
	return fmt.Errorf("%s of %s is 0, or not there", metric, instance)
}
