package e2e

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/schema"
)

// The size of the chain in most cases of TestBenchWholeWay.
const (
	benchAds       = 100
	benchChunks    = 5
	benchChunkSize = 16_384
)

// benchPoll is the minimum interval at which untilDurable polls the indexer. In a long run, the interval grows to the elapsed time
// divided by benchLooks.
const (
	benchPoll  = 5 * time.Millisecond
	benchLooks = 200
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
	{"a-json", 1, benchAds, benchChunks, benchChunkSize, 0, schema.DagJSON},
	{"a-cbor", 1, benchAds, benchChunks, benchChunkSize, 0, schema.DagCBOR},
	{"a-25ms", 1, benchAds, benchChunks, benchChunkSize, 25 * time.Millisecond, schema.DagJSON},
	{"b-50ms", 1, 400, benchChunks, benchChunkSize, 50 * time.Millisecond, schema.DagJSON},
	{"c-8pubs", 8, 25, 2, benchChunkSize, 0, schema.DagJSON},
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
	ix := startIndexer(t, workDir(t), "indexer", "--store-memory", "1GiB", "--ingest-memory", "512MiB", "--freeze-at", "-1")

	start, cpu, own := time.Now(), cpuTime(t, ix.process), ownCPU(t)
	for _, c := range chains {
		c.announce(ix.Ingest)
	}
	for _, c := range chains {
		untilDurable(t, ix, c.chain, c.oldest)
	}
	f.elapsed, f.cpu, f.publisher = time.Since(start), cpuTime(t, ix.process)-cpu, ownCPU(t)-own
	f.disk = diskUse(t, ix.dir)
	f.peak = peakMemory(t, ix.process)
	for _, c := range chains {
		for _, mh := range c.some {
			if got, err := findJSON(ix.Find, raw(mh)); err != nil || len(got) != 1 {
				t.Fatalf("%s is held by %q, %v", mh.B58String(), got, err)
			}
		}
	}
	return f
}

// benchChain is a chain together with the server that publishes it.
type benchChain struct {
	*chain
	wire   *wire
	oldest cid.Cid
	some   []multihash.Multihash // a sample from the entire chain, which is looked up after ingest
	bytes  int64                 // total size of the blocks
}

func (bc benchCase) chain(t *testing.T, publisher int) *benchChain {
	c := &benchChain{chain: newChain(t, fmt.Sprintf("bench %s %d", bc.name, publisher))}
	c.codec = bc.codec
	for n := range bc.ads {
		name := fmt.Sprintf("bench %d %d", publisher, n)
		mhs := multihashes(name, bc.chunks*bc.size)
		if n%max(1, bc.ads/benchAds) == 0 {
			c.some = append(c.some, mhs[n%len(mhs)], mhs[len(mhs)-1-n%len(mhs)])
		}
		c.push(c.ad(name, c.entries(mhs, bc.size)[0]))
	}
	c.oldest = c.genesis()
	c.wire = newWire(c.chain, bc.delay)
	c.wire.own = ipnisync.NewHandler(c.chain.mem)
	c.wire.start()
	for _, r := range c.wire.blocks {
		c.bytes += int64(len(r.body))
	}
	return c
}

// genesis returns the oldest advertisement of the chain.
func (c *chain) genesis() cid.Cid {
	c.t.Helper()
	for link := c.head; ; {
		block, err := c.mem.Block(c.t.Context(), link)
		if err != nil {
			c.t.Fatal(err)
		}
		ad, err := schema.DecodeAdvertisement(link, block)
		if err != nil {
			c.t.Fatal(err)
		}
		if !ad.PreviousID.Defined() {
			return link
		}
		link = ad.PreviousID
	}
}

// untilDurable waits until all advertisements up to the head of c are durable. It has no overall timeout, and fails only if ingest stops
// making progress. To keep the load on the indexer low, it asks for the overall progress only after the oldest ad and the head are both
// indexed, or when it is time to check for a stall.
func untilDurable(t *testing.T, ix *indexer, c *chain, oldest cid.Cid) {
	t.Helper()
	start := time.Now()
	timer := time.NewTimer(0)
	defer timer.Stop()
	var last admin.Progress
	moved := start
	for ends := []cid.Cid{oldest, c.head}; ; {
		for len(ends) > 0 && isIndexed(t, ix, ends[0]) {
			ends = ends[1:]
		}
		if len(ends) == 0 || time.Since(moved) > patience {
			p, err := ix.api().Progress(t.Context(), c.id)
			if err != nil && !errors.Is(err, admin.ErrNotFound) {
				t.Fatal(err)
			}
			if p.Durable == c.head.String() {
				return
			}
			if p.Durable != last.Durable || p.Above != last.Above || p.Pending != last.Pending {
				last, moved = p, time.Now()
			}
			if time.Since(moved) > patience {
				t.Fatalf("nothing goes on: %+v; see %s", p, ix.stderr)
			}
		}
		timer.Reset(max(benchPoll, time.Since(start)/benchLooks))
		<-timer.C
	}
}

func isIndexed(t *testing.T, ix *indexer, ad cid.Cid) bool {
	t.Helper()
	st, err := getAdStatus(ix.Ingest, ad)
	if err != nil {
		t.Fatal(err)
	}
	return st.Indexed
}

// roundTrip returns the median time to fetch an advertisement over an otherwise idle keep-alive connection.
func roundTrip(t *testing.T, c *benchChain) time.Duration {
	t.Helper()
	const times = 101
	u := "http://" + c.wire.ln.Addr().String() + ipnisync.Path + "/" + c.head.String()
	var took []time.Duration
	for range times {
		start := time.Now()
		if a := mustGet(t, u, ""); a.status != 200 {
			t.Fatalf("%s: status %d", u, a.status)
		}
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	return took[times/2]
}
