package e2e

import (
	"os"
	"path/filepath"
	"testing"
	"time"
)

// TestBenchServe compares the CPU time per lookup of signpost serve on one machine with that of a standalone indexer that has the
// same content. It includes what the daemons do at rest. It runs only with SIGNPOST_BENCH=1.
func TestBenchServe(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	alone, _ := startPoolNodes(t, workDir(t), 1, costMultihashes)
	dir := workDir(t)
	converted, _ := startPoolNodes(t, dir, 1, costMultihashes)
	converted[0].stop()
	alone[0].stop()
	alone[0].restart() // so that both stores have just been opened
	s := startServed(t, dir, filepath.Base(converted[0].dir), "--allow-private", "--index-secret", filepath.Join(dir, "secret"))
	rows := []*costRow{
		{name: "signpost indexer", stocks: []stock{alone[0].stock}, frontend: func() *process { return alone[0].process }},
		{name: "signpost serve", stocks: []stock{converted[0].stock}, frontend: func() *process { return s.process }},
	}
	for _, r := range rows {
		r.route, r.missPercent = cidRoute, productionMissPercent
		r.connect(t)
		r.turn(t, 0) // a daemon closes a connection whose first request is late
	}
	measureCosts(t, rows, 10*time.Second, productionRate)
}
