package bench

import (
	"net/http"
	"os"
	"runtime"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
)

// TestBenchBeside measures lookups at one indexer, first while it is idle and then while it ingests 25 million multihashes at full
// speed. Half of the lookups are hits. A static server is queried at the same time: its p99 shows the latency that comes from sharing
// the machine with the publisher and the clients.
//
// It runs only with SIGNPOST_BENCH=1. SIGNPOST_BENCH_OTHER names a second signpost binary to compare with.
func TestBenchBeside(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	before := benchCase{"before", 1, harness.BenchAds, 1, harness.BenchChunkSize, 0, schema.DagCBOR}.chain(t, 0)
	beside := benchCase{"beside", 1, 3 * harness.BenchAds, harness.BenchChunks, harness.BenchChunkSize, 0, schema.DagCBOR}
	meanwhile := beside.chain(t, 1)
	runtime.GC()

	var table sideTable
	for name, every := range map[string]time.Duration{"1,000 lookups/s": poolConns * time.Millisecond, "lookups without pause": 0} {
		inTurns(t, sideRounds, func(t *testing.T, program string) {
			ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer", "--store-memory", "1GiB", "--ingest-memory", "512MiB",
				"--freeze-at", "-1")
			before.Announce(ix.Ingest)
			harness.UntilDurable(t, ix, before.Chain, before.oldest)
			harness.CommandOK(t, "store", "compact", "--admin", ix.Admin)
			untilIdle(t, ix.Process)

			l := apartLoad{
				Addr: harness.HostPort(ix.Find), Conns: poolConns, Every: every, Hits: 0.5, Provider: before.ID, Mhs: before.some,
			}
			askBeside(t, ix, l, meanwhile, beside.mhs(), func(what string, v float64) { table.add(name+what, program, v) })
		})
	}
	t.Logf("\n%s", &table)
}

// askBeside measures the lookups of l at an indexer, first while the indexer is idle and then while it ingests the chain c. The argument
// mhs is the number of multihashes in c. Each result is passed to the function add.
func askBeside(t *testing.T, ix *harness.Indexer, l apartLoad, c *benchChain, mhs int, add func(what string, figure float64)) {
	static, _ := startStatic(t, staticAnswers{Hit: staticAnswer{Status: http.StatusNotFound}})
	control := apartLoad{Addr: static, Conns: 4, Every: 16 * time.Millisecond, Provider: l.Provider}
	ask := func(when string, during func()) loadFigures {
		read, stopControl, stop := harness.DiskReads(t, ix.Process), control.start(t), l.start(t)
		during()
		f, c := stop(), stopControl()
		add(when+"p50, ms", milliseconds(f.at(0.5)))
		add(when+"p99, ms", milliseconds(f.at(0.99)))
		add(when+"p99 of a server that does nothing, ms", milliseconds(c.at(0.99)))
		add(when+"bytes read from disk a lookup", float64(harness.DiskReads(t, ix.Process)-read)/float64(len(f.took)))
		return f
	}
	alone := ask(", alone: ", func() { <-time.After(3 * time.Second) })
	busy := ask(", beside ingest: ", func() {
		c.Announce(ix.Ingest)
		harness.UntilDurable(t, ix, c.Chain, c.oldest)
	})
	add(": p99 grows so many times", float64(busy.at(0.99))/float64(alone.at(0.99)))
	add(": ingest, multihashes/s", float64(mhs)/busy.elapsed.Seconds())
}
