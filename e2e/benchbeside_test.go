package e2e

import (
	"fmt"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/signpost-index/signpost/ingest/schema"
)

// TestBenchBeside measures lookups at one indexer, half of them hits: while it does nothing else, and while it ingests
// 25 million multihashes as fast as it can. A server that does nothing is asked at the same times: its p99 is what
// the machine adds, which the publisher and the clients share. Only with SIGNPOST_BENCH=1. SIGNPOST_BENCH_OTHER names
// another signpost to compare with.
func TestBenchBeside(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Log("not asked for: SIGNPOST_BENCH=1 is not set")
		return
	}
	before := benchCase{"before", 1, benchAds, 1, benchChunkSize, 0, schema.DagCBOR}.chain(t, 0)
	beside := benchCase{"beside", 1, 3 * benchAds, benchChunks, benchChunkSize, 0, schema.DagCBOR}
	meanwhile := beside.chain(t, 1)
	static, _ := startStatic(t, staticAnswers{Hit: staticAnswer{Status: 404}})
	control := apartLoad{Addr: static, Conns: 4, Every: 16 * time.Millisecond, Provider: before.id}
	runtime.GC()

	var table sideTable
	for name, every := range map[string]time.Duration{"1,000 lookups/s": poolConns * time.Millisecond, "lookups without pause": 0} {
		inTurns(t, sideRounds, func(t *testing.T, program string) {
			ix := startIndexer(t, workDir(t), "indexer", "--store-memory", "1GiB", "--ingest-memory", "512MiB", "--freeze-at", "-1")
			before.announce(ix.Ingest)
			untilDurable(t, ix, before.chain, before.oldest)
			commandOK(t, "store", "compact", "--admin", ix.Admin)
			untilIdle(t, ix.process)

			l := apartLoad{Addr: hostport(ix.Find), Conns: poolConns, Every: every, Hits: 0.5, Provider: before.id, Mhs: before.some}
			ask := func(when string, during func()) loadFigures {
				stopControl, stop := control.start(t), l.start(t)
				during()
				f, c := stop(), stopControl()
				add := func(what string, v float64) { table.add(fmt.Sprintf("%s, %s: %s", name, when, what), program, v) }
				add("p50, ms", milliseconds(f.at(0.5)))
				add("p99, ms", milliseconds(f.at(0.99)))
				add("p99 of a server that does nothing, ms", milliseconds(c.at(0.99)))
				return f
			}
			alone := ask("alone", func() { <-time.After(3 * time.Second) })
			busy := ask("beside ingest", func() {
				meanwhile.announce(ix.Ingest)
				untilDurable(t, ix, meanwhile.chain, meanwhile.oldest)
			})
			table.add(name+": p99 grows so many times", program, float64(busy.at(0.99))/float64(alone.at(0.99)))
			table.add(name+": ingest, multihashes/s", program, float64(beside.mhs())/busy.elapsed.Seconds())
		})
	}
	t.Logf("\n%s", &table)
}
