package e2e

import (
	"fmt"
	"os"
	"strconv"
	"testing"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
)

const (
	memoryAds   = 12
	memoryLong  = 40       // the number of ads in a soak run, which replaces memoryAds
	memoryStore = 64 << 20 // the smallest allowed --store-memory
	memoryFetch = 32 << 20 // the smallest allowed --ingest-memory
	// memoryProcess is the memory that an indexer needs in addition to these two budgets, according to doc/manual/sizing.md.
	memoryProcess = 128 << 20
)

// TestMemoryStaysWithinLimit makes an indexer with minimal memory ingest a million multihashes (3.3 million in a soak run), half in
// DAG-JSON and half in DAG-CBOR, and then looks some of them up. The indexer's peak memory must stay within its budget.
func TestMemoryStaysWithinLimit(t *testing.T) {
	if _, err := os.Stat("/proc/self/status"); err != nil {
		t.Fatalf("the peak comes from /proc: %v", err)
	}
	t.Parallel()
	ads := memoryAds
	if harness.Soak() {
		ads = memoryLong
	}
	c := harness.NewChain(t, "memory")
	var some []multihash.Multihash
	for n := range ads {
		if n == ads/2 {
			c.Codec = schema.DagCBOR
		}
		mhs := harness.Multihashes(fmt.Sprintf("memory %d", n), harness.BenchChunks*harness.BenchChunkSize)
		some = append(some, mhs[n*1000:n*1000+50]...)
		c.Push(c.Ad(fmt.Sprintf("memory %d", n), c.Entries(mhs, harness.BenchChunkSize)[0]))
	}
	ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer", "--freeze-at", "-1",
		"--store-memory", strconv.Itoa(memoryStore), "--ingest-memory", strconv.Itoa(memoryFetch))
	c.Announce(ix.Ingest)
	harness.UntilDurable(t, ix, c, c.Genesis())
	for _, mh := range some {
		if got, err := harness.FindJSON(ix.Find, harness.Raw(mh)); err != nil || len(got) != 1 {
			t.Fatalf("%s is held by %q, %v", mh.B58String(), got, err)
		}
	}
	withinMemory(t, ix)
}
