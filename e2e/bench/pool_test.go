package bench

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/schema"
)

// Parameters of TestBenchPool.
const (
	poolConns = 8
	// poolMhs is the number of multihashes in each indexer, and poolAd the number in each advertisement.
	poolMhs = 50_000
	poolAd  = 10_000
	// poolRow is how long each row of the result table is measured, after a warm-up of poolWarm.
	poolRow  = 3 * time.Second
	poolWarm = 300 * time.Millisecond
	// poolFirst is the duration of the extra warm-up that each server gets once, before any row is measured.
	poolFirst = 2 * time.Second
	// poolUndecided is the fraction of responses that may be 503 or partial, to allow for a busy machine. Wrong responses are never
	// allowed.
	poolUndecided = 0.01
	// poolAds is the number of advertisements per second that each ingesting indexer receives.
	poolAds = 5
)

// poolHits lists the hit ratios that are measured.
var poolHits = []float64{1, 0.5, 0}

// poolVariant is a configuration of the frontend.
type poolVariant struct {
	name string
	// args returns the frontend's flags, given a directory for its files and the number of multihashes in the pool.
	args func(dir string, mhs int) []string
}

// poolVariants lists the frontend configurations, which are all measured in the same run and with the same indexers. CPU costs are reported
// relative to the first variant in a pool of one indexer.
var poolVariants = []poolVariant{
	{"asks all indexers", func(string, int) []string { return []string{"--index-secret", ""} }},
	{"filters in memory", func(string, int) []string { return []string{"--filter-memory", "4GiB"} }},
	{"filters on disk", func(dir string, mhs int) []string { // the complete filters need 1.2 bytes per multihash
		return []string{"--filter-dir", filepath.Join(dir, "filters"), "--filter-memory", strconv.Itoa(max(mhs*12/100, 1<<20))}
	}},
}

// TestBenchPool measures lookups through a frontend for pools of several sizes: throughput, latency, and the CPU time of the frontend
// and of all indexers together. For comparison, the same run queries one indexer directly, and a static server. Keys are chosen at
// random, and every response is checked.
//
// It runs only with SIGNPOST_BENCH=1. SIGNPOST_BENCH_POOL lists the pool sizes, SIGNPOST_BENCH_POOL_MHS is the number of multihashes
// in each indexer, and SIGNPOST_BENCH_POOL_ROW is the duration of each row.
func TestBenchPool(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	if _, err := os.Stat("/proc/self/stat"); err != nil {
		t.Fatalf("the figures come from /proc: %v", err)
	}
	mhs, err := strconv.Atoi(envOr("SIGNPOST_BENCH_POOL_MHS", strconv.Itoa(poolMhs)))
	if err != nil || mhs <= 0 {
		t.Fatalf("SIGNPOST_BENCH_POOL_MHS: %d, %v", mhs, err)
	}
	row, err := time.ParseDuration(envOr("SIGNPOST_BENCH_POOL_ROW", poolRow.String()))
	if err != nil || row <= 0 {
		t.Fatalf("SIGNPOST_BENCH_POOL_ROW: %v, %v", row, err)
	}
	var rows []poolFigures
	for text := range strings.SplitSeq(envOr("SIGNPOST_BENCH_POOL", "1,4,16"), ",") {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 {
			t.Fatalf("SIGNPOST_BENCH_POOL: %q is no size of a pool", text)
		}
		t.Run(text, func(t *testing.T) {
			rows = append(rows, startBenchPool(t, n, mhs, row).run()...)
		})
	}
	t.Logf("\n%s\n%s", poolTable(rows), poolRatios(rows))
}

func envOr(name, otherwise string) string {
	if v := os.Getenv(name); v != "" {
		return v
	}
	return otherwise
}

// benchPool is a pool whose lookups are measured.
type benchPool struct {
	t         *testing.T
	row       time.Duration
	nodes     []*poolNode
	frontends []*harness.Process // one for each of poolVariants
	next      int                // counter that makes advertisement names and load seeds unique
	reads     int64              // bytes that the indexers had read from disk before the first row
}

// poolNode is an indexer and its one publisher.
type poolNode struct {
	*harness.Indexer
	chain *harness.Chain
	wire  *harness.Wire
	stock stock
}

// poolTarget is a server to which lookups are sent.
type poolTarget struct {
	name     string
	addr     string // host:port
	stocks   []stock
	servers  []int // IDs of the processes that perform the lookups
	frontend *harness.Process
	miss     string
}

// startPoolNodes starts n indexers with mhs different multihashes each, and compacts their stores. It returns the
// indexers and their pool file.
func startPoolNodes(t *testing.T, dir string, n, mhs int) (nodes []*poolNode, poolFile string) {
	var all []*harness.Indexer
	for i := range n {
		name := fmt.Sprintf("pool-%d", i+1)
		c := harness.NewChain(t, name)
		c.Codec = schema.DagCBOR
		fetched := min(mhs, poolMhs)
		nd := &poolNode{chain: c, stock: stock{c.ID, harness.Multihashes(name, fetched)}}
		for from := 0; from < len(nd.stock.mhs); from += poolAd {
			c.Push(c.Ad(fmt.Sprint("before ", from), c.Entries(nd.stock.mhs[from:min(fetched, from+poolAd)], harness.BenchChunkSize)[0]))
		}
		if mhs > fetched {
			nd.stock.mhs = append(nd.stock.mhs, fillStore(t, filepath.Join(dir, name), filepath.Join(dir, "secret"), c.ID, i, mhs-fetched, fillSample)...)
		}
		oldest := c.Genesis()
		nd.wire = harness.NewWire(c, 0).Start()
		nd.Indexer = harness.StartIndexer(t, dir, name, "--listen-metrics", harness.AnyPort, "--index-secret", filepath.Join(dir, "secret"))
		c.Announce(nd.Ingest)
		harness.UntilDurable(t, nd.Indexer, c, oldest)
		harness.CommandOK(t, "store", "compact", "--admin", nd.Admin)
		nodes = append(nodes, nd)
		all = append(all, nd.Indexer)
	}
	return nodes, harness.WritePool(t, dir, all...)
}

// startBenchPool starts n indexers and a frontend of each variant.
func startBenchPool(t *testing.T, n, mhs int, row time.Duration) *benchPool {
	dir := harness.WorkDir(t)
	nodes, file := startPoolNodes(t, dir, n, mhs)
	b := &benchPool{t: t, row: row, nodes: nodes}
	for _, nd := range nodes {
		b.reads += harness.DiskReads(t, nd.Process)
	}
	for i, v := range poolVariants {
		args := append([]string{"frontend", "--listen", harness.AnyPort, "--listen-metrics", harness.AnyPort, "--pool", file,
			"--index-secret", filepath.Join(dir, "secret")},
			v.args(dir, n*mhs)...)
		start := func() *harness.Process {
			began := time.Now()
			fe := harness.Spawn(t, dir, fmt.Sprintf("frontend-%d", i+1), args...)
			for i > 0 && harness.MetricIs(fe.AwaitReady().Metrics, "signpost_filter_backends", n) != nil {
				<-time.After(100 * time.Millisecond)
				if time.Since(began) > 10*time.Minute {
					t.Fatalf("%s: the indexers' keys were not read", v.name)
				}
			}
			t.Logf("%s: ready after %s, %d MiB of memory", v.name, time.Since(began).Round(time.Millisecond), harness.PeakMemory(t, fe)>>20)
			untilIdle(t, fe)
			return fe
		}
		fe := start()
		if slices.Contains(args, "--filter-dir") { // the restarted frontend loads its filters from disk
			fe.Kill()
			fe = start()
		}
		b.frontends = append(b.frontends, fe)
	}
	return b
}

// untilIdle waits until a daemon has finished its background work.
func untilIdle(t *testing.T, p *harness.Process) {
	t.Helper()
	const window = 2 * time.Second
	for began := time.Now(); ; {
		before := harness.CPUTime(t, p)
		<-time.After(window)
		if used := harness.CPUTime(t, p) - before; used < window/20 {
			return
		}
		if time.Since(began) > 10*time.Minute {
			t.Fatalf("%s is busy without being asked", p.Name)
		}
	}
}

// run measures each target at each hit ratio, and then measures the frontends again while half of the indexers ingest. It returns the rows
// of the result table.
func (b *benchPool) run() (rows []poolFigures) {
	pools := b.pools()
	quiet := slices.Concat([]poolTarget{b.static(), b.direct()}, pools)
	for _, target := range quiet {
		b.ask(target, 0.5, poolFirst, nil)
	}
	for _, hits := range poolHits {
		for _, target := range quiet {
			rows = append(rows, b.measure(target, hits, nil, 0))
		}
	}
	busy := b.nodes[:(len(b.nodes)+1)/2]
	for _, hits := range poolHits {
		perMh := b.ingestCPU(busy)
		for _, target := range pools {
			rows = append(rows, b.measure(target, hits, busy, perMh))
		}
	}
	b.newIsFound(busy)
	read := -b.reads
	for _, nd := range b.nodes {
		read += harness.DiskReads(b.t, nd.Process)
	}
	b.t.Logf("%d indexers have read %d bytes from disks in all rows; files are in the page cache", len(b.nodes), read)
	return rows
}

func (b *benchPool) pools() (out []poolTarget) {
	all := poolTarget{}
	for _, nd := range b.nodes {
		all.stocks = append(all.stocks, nd.stock)
		all.servers = append(all.servers, nd.Daemon.PID())
	}
	for i, v := range poolVariants {
		all.name, all.frontend = v.name, b.frontends[i]
		all.addr = harness.HostPort(all.frontend.AwaitReady().HTTP)
		out = append(out, all)
	}
	return out
}

func (b *benchPool) direct() poolTarget {
	nd := b.nodes[0]
	return poolTarget{name: rowDirect, addr: harness.HostPort(nd.Find), stocks: []stock{nd.stock}, servers: []int{nd.Daemon.PID()}}
}

// static starts a static server that replays the first indexer's responses for a hit and a miss.
func (b *benchPool) static() poolTarget {
	nd := b.nodes[0]
	ask := func(seed string, status int, key []byte) staticAnswer {
		a := harness.MustGet(b.t, nd.Find+"/cid/"+harness.Raw(key).String(), harness.AsJSON)
		if a.Status != status {
			b.t.Fatalf("%s: status %d, want %d", seed, a.Status, status)
		}
		return asStatic(a)
	}
	addr, pid := startStatic(b.t, staticAnswers{
		Hit:  ask("held", http.StatusOK, nd.stock.mhs[0]),
		Miss: ask("not held", http.StatusNotFound, harness.Multihashes("nobody has a static one", 1)[0]),
	})
	return poolTarget{name: rowStatic, addr: addr, stocks: []stock{nd.stock}, servers: []int{pid}, miss: staticMiss}
}

// ask sends lookups to a target for the given duration. Meanwhile, the indexers listed in busy ingest advertisements.
func (b *benchPool) ask(target poolTarget, hits float64, during time.Duration, busy []*poolNode) (f loadFigures) {
	b.t.Helper()
	b.next++
	l := load{
		addr: target.addr, conns: poolConns, hits: hits, stocks: target.stocks, miss: target.miss,
		seed: fmt.Sprint(len(b.nodes), " ", b.next),
	}
	b.publishWhile(busy, func() (err error) {
		f, err = l.run(during)
		return err
	})
	return f
}

// measure measures lookups at one target, and returns a row of the result table. perMh is the CPU time for ingesting one multihash, which
// is used to subtract the cost of ingest from the indexers' CPU time.
func (b *benchPool) measure(target poolTarget, hits float64, busy []*poolNode, perMh time.Duration) poolFigures {
	b.t.Helper()
	b.ask(target, hits, poolWarm, busy)
	f := poolFigures{name: target.name, nodes: len(b.nodes), hits: hits, busy: len(busy)}
	asked, stored, puts := b.counts()
	servers, frontend, own := b.used(target)
	f.loadFigures = b.ask(target, hits, b.row, busy)
	servers2, frontend2, own2 := b.used(target)
	asked2, stored2, puts2 := b.counts()
	f.asked, f.stored, f.puts = asked2-asked, stored2-stored, puts2-puts
	f.servers, f.frontend, f.own = servers2-servers-time.Duration(float64(perMh)*f.puts), frontend2-frontend, own2-own
	if target.frontend != nil {
		f.memory = harness.PeakMemory(b.t, target.frontend)
	}
	b.t.Logf("%s", f)
	if float64(f.undecided) > poolUndecided*float64(len(f.took)) {
		b.t.Errorf("%d of %d answers were 503 or partial", f.undecided, len(f.took))
	}
	return f
}

// used returns the CPU time that the target's servers, its frontend and this process have used so far.
func (b *benchPool) used(target poolTarget) (servers, frontend, own time.Duration) {
	for _, pid := range target.servers {
		servers += harness.CPUOf(b.t, pid)
	}
	if target.frontend != nil {
		frontend = harness.CPUTime(b.t, target.frontend)
	}
	return servers, frontend, harness.OwnCPU(b.t)
}

// counts returns three counters, summed over all indexers: find requests of any kind, multihashes looked up in the store, and
// multihashes written to it.
func (b *benchPool) counts() (asked, stored, puts float64) {
	b.t.Helper()
	for _, nd := range b.nodes {
		a := harness.MustGet(b.t, nd.Metrics+"/metrics", "")
		for _, endpoint := range []string{"cid", "multihash", "line", "cid-batch", "multihash-batch"} {
			asked += harness.Metric(b.t, a.Body, `signpost_find_request_seconds_count{endpoint="`+endpoint+`"}`)
		}
		stored += harness.Metric(b.t, a.Body, `signpost_store_finds_total`)
		puts += harness.Metric(b.t, a.Body, `signpost_store_puts_total`)
	}
	return asked, stored, puts
}

// ingestCPU makes the indexers listed in busy ingest advertisements while no lookups are sent. It returns the CPU time of all indexers per
// ingested multihash.
func (b *benchPool) ingestCPU(busy []*poolNode) time.Duration {
	b.t.Helper()
	wait := func(during time.Duration) {
		b.publishWhile(busy, func() error {
			<-time.After(during)
			return nil
		})
	}
	all := b.pools()[0]
	wait(poolWarm)
	_, _, puts := b.counts()
	before, _, _ := b.used(all)
	wait(b.row)
	after, _, _ := b.used(all)
	_, _, puts2 := b.counts()
	if puts2 == puts {
		b.t.Fatal("nothing was ingested")
	}
	b.t.Logf("ingest alone: %.0f multihashes/s, %.1f ms of CPU a second at all indexers",
		(puts2-puts)/b.row.Seconds(), 1000*(after-before).Seconds()/b.row.Seconds())
	return time.Duration(float64(after-before) / (puts2 - puts))
}

// publishWhile calls the function work in a new goroutine. Until it returns, the publishers of the indexers listed in busy take turns to
// advertise new multihashes.
func (b *benchPool) publishWhile(busy []*poolNode, work func() error) {
	b.t.Helper()
	done := make(chan error, 1)
	go func() { done <- work() }()
	var due <-chan time.Time
	if len(busy) > 0 {
		tick := time.NewTicker(time.Second / poolAds / time.Duration(len(busy)))
		defer tick.Stop()
		due = tick.C
	}
	sender := message.NewSender(harness.Client)
	for {
		select {
		case err := <-done:
			if err != nil {
				b.t.Fatal(err)
			}
			return
		case <-due:
			b.next++
			nd, name := busy[b.next%len(busy)], fmt.Sprint("meanwhile ", b.next)
			nd.chain.Push(nd.chain.Ad(name, nd.chain.Entries(harness.Multihashes(name, poolAd), harness.BenchChunkSize)[0]))
			nd.wire.Publish(nd.chain)
			if err := sender.Send(b.t.Context(), nd.Ingest, nd.chain.Announced()); err != nil {
				b.t.Fatal(err)
			}
		}
	}
}

// newIsFound publishes another advertisement to each indexer listed in busy. Every frontend must find the new content as soon as it is
// indexed.
func (b *benchPool) newIsFound(busy []*poolNode) {
	b.t.Helper()
	for _, nd := range busy {
		name := filepath.Base(nd.Dir) + " last"
		mhs := harness.Multihashes(name, 10)
		head := nd.chain.Add(name, mhs)
		nd.wire.Publish(nd.chain)
		nd.chain.Announce(nd.Ingest)
		harness.UntilIndexed(b.t, nd.Ingest, head)
		want := make(harness.Index).With(harness.NewHolding(nd.chain.ID, []byte(name), harness.Bitswap), mhs)
		for _, p := range b.pools() {
			want.MustFind(b.t, "http://"+p.addr, "after ingest, "+p.name)
		}
	}
}
