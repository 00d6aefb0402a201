package e2e

import (
	"os"
	"testing"
	"time"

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
	dir := workDir(t)
	ix, s := startIndexer(t, dir, "indexer"), startServed(t, dir, "serve", "--allow-private")
	c := newChain(t, "publisher")
	c.codec = schema.DagCBOR
	content := stock{c.id, multihashes("content", costMultihashes)}
	c.push(c.ad("content", c.entries(content.mhs, benchChunkSize)[0]))
	c.announce(ix.Ingest)
	c.announce(s.HTTP)
	untilIndexed(t, ix.Ingest, c.head)
	untilIndexed(t, s.HTTP, c.head)
	commandOK(t, "store", "compact", "--admin", ix.Admin)
	commandOK(t, "store", "compact", "--data", s.dir)
	rows := []*costRow{
		{name: "signpost indexer", stocks: []stock{content}, frontend: func() *process { return ix.process }},
		{name: "signpost serve", stocks: []stock{content}, frontend: func() *process { return s.process }},
	}
	for _, r := range rows {
		r.route, r.missPercent = cidRoute, productionMissPercent
		r.connect(t)
		r.turn(t, 0) // use the connections now, or the daemon closes them as unused
	}
	measureCosts(t, rows, 10*time.Second, productionRate)
}
