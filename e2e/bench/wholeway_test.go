package bench

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// benchCase is one case of TestBenchWholeWay.
type benchCase struct {
	name       string
	publishers int
	ads        int // advertisements per publisher
	chunks     int // entry chunks per advertisement
	size       int // multihashes per chunk
	delay      time.Duration
	codec      schema.Codec
}

var benchCases = []benchCase{
	{"a-json", 1, harness.BenchAds, harness.BenchChunks, harness.BenchChunkSize, 0, schema.DagJSON},
	{"a-cbor", 1, harness.BenchAds, harness.BenchChunks, harness.BenchChunkSize, 0, schema.DagCBOR},
	{"a-25ms", 1, harness.BenchAds, harness.BenchChunks, harness.BenchChunkSize, 25 * time.Millisecond, schema.DagJSON},
	{"b-50ms", 1, 400, harness.BenchChunks, harness.BenchChunkSize, 50 * time.Millisecond, schema.DagJSON},
	{"c-8pubs", 8, 25, 2, harness.BenchChunkSize, 0, schema.DagJSON},
	{"d-0ms", 1, 20_000, 1, 10, 0, schema.DagJSON},
	{"d-5ms", 1, 20_000, 1, 10, 5 * time.Millisecond, schema.DagJSON},
	{"d-50ms", 1, 20_000, 1, 10, 50 * time.Millisecond, schema.DagJSON},
}

// benchMillion takes minutes and 4 GB of memory, so it runs only if it is selected by name.
var benchMillion = benchCase{"million", 1, 1_000_000, 1, 10, 50 * time.Millisecond, schema.DagJSON}

func (bc benchCase) mhs() int    { return bc.allAds() * bc.chunks * bc.size }
func (bc benchCase) allAds() int { return bc.publishers * bc.ads }

// benchFigures holds the measurements of one benchCase.
type benchFigures struct {
	benchCase
	elapsed   time.Duration
	cpu       time.Duration // CPU time of the daemon
	publisher time.Duration // CPU time of this process, which publishes and polls
	peak      int64         // peak memory of the daemon, in bytes
	wire      int64         // total size of the blocks, in bytes
	disk      int64         // disk usage immediately after ingest, in bytes
	roundTrip time.Duration // time to fetch one small block, including the simulated delay
}

// TestBenchWholeWay measures how long one indexer takes to ingest new multihashes, from the announce until the last advertisement is
// durable. The publishers run in the test process, and compete with the indexer for CPU. It runs only with SIGNPOST_BENCH=1.
// SIGNPOST_BENCH_CASES selects cases with a comma-separated list of names.
func TestBenchWholeWay(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	if _, err := os.Stat("/proc/self/stat"); err != nil {
		t.Fatalf("the figures come from /proc: %v", err)
	}
	var rows []benchFigures
	for _, bc := range benchChosen(t) {
		t.Run(bc.name, func(t *testing.T) {
			f := bc.run(t)
			t.Logf("%.0f mhs/s in %.2f s, round trip %v", f.mhsRate(), f.elapsed.Seconds(), f.roundTrip)
			rows = append(rows, f)
		})
	}
	t.Logf("\n%s", benchTable(rows))
}

// benchChosen returns the cases that SIGNPOST_BENCH_CASES selects, or the default cases if it is not set.
func benchChosen(t *testing.T) []benchCase {
	t.Helper()
	text := os.Getenv("SIGNPOST_BENCH_CASES")
	if text == "" {
		return benchCases
	}
	return benchNamed(t, text)
}

// benchNamed returns the cases in a comma-separated list of names.
func benchNamed(t *testing.T, text string) (chosen []benchCase) {
	t.Helper()
	all := append(slices.Clone(benchCases), benchMillion)
	for name := range strings.SplitSeq(text, ",") {
		n := slices.IndexFunc(all, func(bc benchCase) bool { return bc.name == name })
		if n < 0 {
			t.Fatalf("SIGNPOST_BENCH_CASES: no case %q", name)
		}
		chosen = append(chosen, all[n])
	}
	return chosen
}

// run builds the chains, and then measures their ingest.
func (bc benchCase) run(t *testing.T) benchFigures {
	chains := bc.chains(t)
	f := bc.ingest(t, chains)
	f.roundTrip = roundTrip(t, chains[0])
	return f
}

func (bc benchCase) chains(t *testing.T) (chains []*benchChain) {
	for n := range bc.publishers {
		chains = append(chains, bc.chain(t, n))
	}
	return chains
}

// ingest starts a new indexer, and measures how it ingests the chains.
func (bc benchCase) ingest(t *testing.T, chains []*benchChain) benchFigures {
	f := benchFigures{benchCase: bc}
	for _, c := range chains {
		f.wire += c.bytes
	}
	ix := harness.StartIndexer(t, harness.WorkDir(t), "indexer", "--store-memory", "1GiB", "--ingest-memory", "512MiB", "--freeze-at", "-1")

	start, cpu, own := time.Now(), harness.CPUTime(t, ix.Process), harness.OwnCPU(t)
	for _, c := range chains {
		c.Announce(ix.Ingest)
	}
	for _, c := range chains {
		harness.UntilDurable(t, ix, c.Chain, c.oldest)
	}
	f.elapsed, f.cpu, f.publisher = time.Since(start), harness.CPUTime(t, ix.Process)-cpu, harness.OwnCPU(t)-own
	f.disk = harness.DiskUse(t, ix.Dir)
	f.peak = harness.PeakMemory(t, ix.Process)
	for _, c := range chains {
		for _, mh := range c.some {
			if got, err := harness.FindJSON(ix.Find, harness.Raw(mh)); err != nil || len(got) != 1 {
				t.Fatalf("%s is held by %q, %v", mh.B58String(), got, err)
			}
		}
	}
	return f
}

// benchChain is a chain together with the server that publishes it.
type benchChain struct {
	*harness.Chain
	wire   *harness.Wire
	oldest cid.Cid
	some   []multihash.Multihash // a sample from the entire chain, which is looked up after ingest
	bytes  int64                 // total size of the blocks
}

func (bc benchCase) chain(t *testing.T, publisher int) *benchChain {
	c := &benchChain{Chain: harness.NewChain(t, fmt.Sprintf("bench %s %d", bc.name, publisher))}
	c.Codec = bc.codec
	for n := range bc.ads {
		name := fmt.Sprintf("bench %d %d", publisher, n)
		mhs := harness.Multihashes(name, bc.chunks*bc.size)
		if n%max(1, bc.ads/harness.BenchAds) == 0 {
			c.some = append(c.some, mhs[n%len(mhs)], mhs[len(mhs)-1-n%len(mhs)])
		}
		c.Push(c.Ad(name, c.Entries(mhs, bc.size)[0]))
	}
	c.oldest = c.Genesis()
	c.wire = harness.NewWire(c.Chain, bc.delay)
	c.wire.Own = ipnihttp.NewHandler(c.Chain.Mem)
	c.wire.Start()
	for _, r := range c.wire.Blocks {
		c.bytes += int64(len(r.Body))
	}
	return c
}

// roundTrip returns the median time to fetch an advertisement over an otherwise idle keep-alive connection.
func roundTrip(t *testing.T, c *benchChain) time.Duration {
	t.Helper()
	const times = 101
	u := "http://" + c.wire.Ln.Addr().String() + ipnihttp.Path + "/" + c.Head.String()
	var took []time.Duration
	for range times {
		start := time.Now()
		if a := harness.MustGet(t, u, ""); a.Status != 200 {
			t.Fatalf("%s: status %d", u, a.Status)
		}
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	return took[times/2]
}
