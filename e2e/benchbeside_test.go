package e2e

import (
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/signpost-index/signpost/ingest/schema"
)

// TestBenchBeside measures lookups at one indexer, half of them hits: while it does nothing else, and while it ingests
// 25 million multihashes as fast as it can. The publisher and the clients are in this process, which shares the
// machine. Only with SIGNPOST_BENCH=1.
func TestBenchBeside(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Log("not asked for: SIGNPOST_BENCH=1 is not set")
		return
	}
	for name, l := range map[string]load{
		"1000-a-second": {conns: 32, every: 32 * time.Millisecond},
		"without-pause": {conns: poolConns},
	} {
		t.Run(name, func(t *testing.T) { benchBeside(t, l) })
	}
}

func benchBeside(t *testing.T, l load) {
	before := benchCase{"before", 1, benchAds, 1, benchChunkSize, 0, schema.DagCBOR}.chain(t, 0)
	beside := benchCase{"beside", 1, 3 * benchAds, benchChunks, benchChunkSize, 0, schema.DagCBOR}
	meanwhile := beside.chain(t, 1)
	ix := startIndexer(t, workDir(t), "indexer", "--store-memory", "1GiB", "--ingest-memory", "512MiB", "--freeze-at", "-1")
	before.announce(ix.Ingest)
	untilDurable(t, ix, before.chain, before.oldest)
	commandOK(t, "store", "compact", "--admin", ix.Admin)
	untilIdle(t, ix.process)

	l.addr, l.hits, l.stocks, l.stop = hostport(ix.Find), 0.5, []stock{{before.id, before.some}}, new(atomic.Bool)
	alone, err := l.run(5 * time.Second)
	if err != nil {
		t.Fatal(err)
	}
	var busy loadFigures
	asked := make(chan struct{})
	go func() {
		defer close(asked)
		busy, err = l.run(time.Hour)
	}()
	defer l.stop.Store(true)
	meanwhile.announce(ix.Ingest)
	untilDurable(t, ix, meanwhile.chain, meanwhile.oldest)
	l.stop.Store(true)
	if <-asked; err != nil {
		t.Fatal(err)
	}
	say := func(when string, f loadFigures) {
		t.Logf("%s: %.0f lookups/s, p50 %.2f ms, p99 %.2f ms", when, float64(len(f.took))/f.elapsed.Seconds(), milliseconds(f.at(0.5)), milliseconds(f.at(0.99)))
	}
	say("alone", alone)
	say("beside ingest", busy)
	t.Logf("p99 grows %.1f times beside %.0f multihashes/s", float64(busy.at(0.99))/float64(alone.at(0.99)), float64(beside.mhs())/busy.elapsed.Seconds())
}
