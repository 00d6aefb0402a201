package e2e

import (
	"fmt"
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

// TestBenchZones measures the CPU time of all daemons per lookup in replicated pools, with and without zones (failure domains). The
// baseline is one indexer that is queried directly. The frontends use no filters to choose which indexers to ask. The benchmark runs only
// with SIGNPOST_BENCH=1.
func TestBenchZones(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	alone, _ := startPoolNodes(t, workDir(t), 1, costMultihashes)
	rows := []*costRow{
		{name: "one indexer alone", stocks: []stock{alone[0].stock}, frontend: func() *process { return alone[0].process }},
		startReplicatedRow(t, 2, 0),
		startReplicatedRow(t, 4, 0),
		startReplicatedRow(t, 4, 2),
		startReplicatedRow(t, 8, 2),
	}
	for _, r := range rows {
		r.route, r.missPercent = cidRoute, productionMissPercent
		r.connect(t)
		r.turn(t, 0) // use the connections now, or the daemon closes them as unused
	}
	measureCosts(t, rows, 5*time.Second, productionRate)
}

// startReplicatedRow starts and fills a pool with two replicas. Its frontend is in the first zone, if there are zones.
func startReplicatedRow(t *testing.T, indexers, zones int) *costRow {
	zoneOf := func(n int) string {
		if zones == 0 {
			return ""
		}
		return fmt.Sprint("zone-", n%zones)
	}
	p := &pool{dir: workDir(t)}
	row := &costRow{name: fmt.Sprintf("%d indexers, %d zones", indexers, zones)}
	for n := range indexers {
		ix := startIndexer(t, p.dir, fmt.Sprint("indexer-", n+1), "--assigned-only", "--zone", zoneOf(n))
		p.indexers = append(p.indexers, ix)
		row.servers = append(row.servers, ix.process)
	}
	p.file = writePool(t, p.dir, p.indexers...)
	p.startAssigner(t, freeAddr(t), "--replication", "2", "--poll-interval", "2s")
	row.servers = append(row.servers, p.assigner)
	frontend := spawn(t, p.dir, "frontend", "frontend", "--listen", anyPort, "--listen-metrics", anyPort,
		"--assigner", p.announce, "--zone", zoneOf(0))
	row.frontend = func() *process { return frontend }
	p.frontend = frontend.ready().HTTP

	var chains []*chain
	for n := range 2 * indexers {
		name := fmt.Sprint("publisher-", n+1)
		c := newChain(t, name)
		c.codec = schema.DagCBOR
		content := stock{c.id, multihashes(name, costMultihashes/(2*indexers))}
		c.push(c.ad("content", c.entries(content.mhs, benchChunkSize)[0]))
		newWire(c, 0).start()
		c.announce(p.announce)
		chains, row.stocks = append(chains, c), append(row.stocks, content)
	}
	for _, c := range chains {
		untilIndexed(t, p.frontend, c.head)
	}
	eventually(t, "lookups leave out replicas", func() error {
		inReserve := 1
		if zones > 0 {
			inReserve = indexers / zones
		}
		return metricIs(frontend.ready().Metrics, "signpost_fanout_reserve_backends", inReserve)
	})
	for _, ix := range p.indexers {
		commandOK(t, "store", "compact", "--admin", ix.Admin)
	}
	return row
}
