package bench

import (
	"os"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
)

// The rate of lookups per second and the percentage of misses in production.
const (
	productionRate        = 1300
	productionMissPercent = 70
)

// TestBenchServe compares the CPU time per lookup of "signpost serve" on one machine with that of a standalone indexer that has the same
// content. The CPU time includes the daemons' background work. The benchmark runs only with SIGNPOST_BENCH=1.
func TestBenchServe(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	dir := harness.WorkDir(t)
	ix, s := harness.StartIndexer(t, dir, "indexer"), harness.StartServed(t, dir, "serve", "--allow-private")
	c := harness.NewChain(t, "publisher")
	c.Codec = schema.DagCBOR
	content := stock{c.ID, harness.Multihashes("content", costMultihashes)}
	c.Push(c.Ad("content", c.Entries(content.mhs, harness.BenchChunkSize)[0]))
	c.Announce(ix.Ingest)
	c.Announce(s.HTTP)
	harness.UntilIndexed(t, ix.Ingest, c.Head)
	harness.UntilIndexed(t, s.HTTP, c.Head)
	harness.CommandOK(t, "store", "compact", "--admin", ix.Admin)
	harness.CommandOK(t, "store", "compact", "--data", s.Dir)
	rows := []*costRow{
		{name: "signpost indexer", stocks: []stock{content}, frontend: func() *harness.Process { return ix.Process }},
		{name: "signpost serve", stocks: []stock{content}, frontend: func() *harness.Process { return s.Process }},
	}
	for _, r := range rows {
		r.route, r.missPercent = cidRoute, productionMissPercent
		r.connect(t)
		r.turn(t, 0) // use the connections now, or the daemon closes them as unused
	}
	measureCosts(t, rows, 10*time.Second, productionRate)
}
