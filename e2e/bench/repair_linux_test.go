package bench

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/store"
)

const (
	// Before each repair, one replica misses repairAds advertisements with repairAdSize multihashes each.
	repairAds    = 100
	repairAdSize = 1000
	// repairLimit is how long the benchmark waits for a repair.
	repairLimit = 20 * time.Minute

	// repairConns is the number of connections. Each sends a lookup every repairConns milliseconds, so the total rate is 1,000 per second.
	// With this many connections, a short stall does not reduce the rate.
	repairConns = 64
	// repairWindow is the duration of a latency measurement. Measurements during a repair last as long as the repair instead.
	repairWindow = 20 * time.Second
	warmUpWindow = 3 * time.Second

	// An indexer logs scrubFinished after it has checked all of its data for corruption.
	scrubFinished = "scrubbed the store"
)

// TestBenchRepair measures what repairs and scrubs cost in a pool of two replicas. It runs only with SIGNPOST_BENCH=1.
// SIGNPOST_BENCH_REPAIR_MHS is the number of multihashes in each replica.
//
// The target is that neither a copy nor a scrub more than doubles the p99 latency of lookups. That figure depends on the machine, so the
// benchmark reports it but does not enforce it.
func TestBenchRepair(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	mhs, err := strconv.Atoi(envOr("SIGNPOST_BENCH_REPAIR_MHS", "2000000"))
	if err != nil || mhs < 1 {
		t.Fatal("SIGNPOST_BENCH_REPAIR_MHS: want a positive number")
	}
	b := startRepairBench(t, mhs)
	defer func() { t.Logf("%d multihashes in each replica:\n%s", mhs, &b.table) }()
	b.measureScrub()
	b.measureCopy()
}

// repairBench is a pool of two indexers, called source and target, that start with equal stores. The target misses advertisements, and is
// then repaired from the source.
type repairBench struct {
	*harness.Pool
	t              *testing.T
	source, target *harness.Indexer
	daemons        []*harness.Process
	load           load
	table          sideTable
}

func startRepairBench(t *testing.T, mhs int) *repairBench {
	began := time.Now()
	b := &repairBench{Pool: &harness.Pool{Dir: harness.WorkDir(t)}, t: t}
	secret := filepath.Join(b.Dir, "secret")
	sourceDir, targetDir := filepath.Join(b.Dir, "source"), filepath.Join(b.Dir, "target")
	large := harness.NewLedger(t, "large")
	sample, head := fillChain(t, sourceDir, secret, large.ID, large.ID, 0, mhs, max(1, mhs/100_000))
	t.Logf("filled a store in %v", time.Since(began).Round(time.Millisecond))
	compactStore(t, sourceDir, secret)
	if err := os.CopyFS(filepath.Join(targetDir, "store"), os.DirFS(filepath.Join(sourceDir, "store"))); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(holdInCache(t, sourceDir, targetDir))
	debug.FreeOSMemory()
	t.Logf("built two stores of %d MB in %v", harness.DiskUse(t, sourceDir)/1e6, time.Since(began).Round(time.Millisecond))

	flags := []string{"--assigned-only", "--index-secret", secret, "--store-memory", "1GiB", "--away-for", "10s"}
	b.source, b.target = harness.StartIndexer(t, b.Dir, "source", flags...), harness.StartIndexer(t, b.Dir, "target", flags...)
	b.Indexers = []*harness.Indexer{b.source, b.target}
	b.File = harness.WritePool(t, b.Dir, b.Indexers...)
	b.StartAssigner(t, harness.FreeAddr(t), "--replication", "2", "--poll-interval", "2s")
	// Disable the frontend's filters, so that every lookup reaches the indexers. A restarted indexer then also does not have to scan its
	// store to build a new filter.
	frontend := harness.Spawn(t, b.Dir, "frontend", "frontend", "--listen", harness.AnyPort, "--assigner", b.Announce,
		"--filter-memory", "0")
	b.Frontend = frontend.AwaitReady().HTTP
	b.daemons = []*harness.Process{b.source.Process, b.target.Process, b.Assigner, frontend}
	b.load = load{
		addr: harness.HostPort(b.Frontend), conns: repairConns, every: repairConns * time.Millisecond,
		hits: 0.5, stocks: []stock{{large.ID, sample}},
	}

	// The large chain needs one real advertisement, because lookups return only providers that have addresses. The small publishers
	// ensure that healthy publishers outnumber those that go offline later. If most publishers were unreachable, the indexers would
	// raise a health warning about their network.
	large.Head = head
	healthy := []*harness.Ledger{large, harness.NewLedger(t, "small 1"), harness.NewLedger(t, "small 2")}
	for _, publisher := range healthy {
		publisher.Publish(1)
		publisher.Announce(b.Announce)
	}
	b.TwoCopies(t, healthy)
	b.awaitSteady()
	return b
}

// compactStore compacts the store of a stopped indexer.
func compactStore(t *testing.T, data, secretFile string) {
	secret, err := os.ReadFile(secretFile)
	if err != nil {
		t.Fatal(err)
	}
	s, err := store.Open(store.Config{Dir: filepath.Join(data, "store"), Secret: secret, MemoryBytes: 2 << 30})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(s.Compact(t.Context()), s.Close()); err != nil {
		t.Fatal(err)
	}
}

// measureScrub measures lookups while both indexers scrub continuously.
func (b *repairBench) measureScrub() {
	before := b.measureWindow("before the scrub")
	b.restartBoth("--scrub-interval", "1s")
	during := b.measureWindow("during the scrub")
	progress, _ := os.ReadFile(filepath.Join(b.source.Dir, "damage.json")) // on an error, the check below relies on the log alone
	if !strings.Contains(string(progress), "Cursor") && !strings.Contains(b.source.Log(), scrubFinished) {
		b.t.Error("the source has neither started nor finished a scrub")
	}
	b.restartBoth("--scrub-interval", "0") // with any other interval, the scrub in progress would continue
	b.addRatios("scrub", before, during, b.measureWindow("after the scrub"))
}

// measureCopy measures how the target copies the ads that it has missed, and the latency of lookups meanwhile.
func (b *repairBench) measureCopy() {
	before := b.measureWindow("before the copy")
	missed := b.missAds("old")
	b.source.Stop() // this empties its spool, so the target needs a scan of its postings
	b.source.Restart()
	harness.Eventually(b.t, "the source is healthy", func() error { return harness.CheckHealthy(b.source.Find) })

	b.target.Restart()
	done := b.startCosts("old difference, with lookups")
	stop, copying := b.startLookups("until the copy starts"), false
	b.awaitRepair(missed, func() {
		if !copying && b.targetIsCopying() {
			stop()
			stop, copying = b.startLookups("during the copy"), true
		}
	})
	during := stop()
	done()
	missed.Want.MustFind(b.t, b.target.Find, "after the repair")
	if !copying {
		b.t.Fatal("the target has not copied, or has finished between two polls; try more multihashes")
	}
	b.awaitSteady()
	b.addRatios("copy", before, during, b.measureWindow("after the copy"))
}

// missAds makes the target miss advertisements, and returns their publisher. It kills the target, publishes repairAds advertisements to
// the source alone, and then takes the publisher offline.
func (b *repairBench) missAds(name string) *harness.Ledger {
	missed := harness.NewLedger(b.t, name)
	missed.Publish(repairAdSize)
	missed.Announce(b.Announce)
	b.TwoCopies(b.t, []*harness.Ledger{missed})
	b.target.Kill()
	for range repairAds {
		missed.Publish(repairAdSize)
	}
	missed.Announce(b.source.Ingest)
	harness.UntilDone(b.t, b.source.Ingest, missed.Chain)
	missed.Leave()
	return missed
}

// awaitRepair waits until the target finds a multihash of each missed advertisement, and is no longer copying from the source. While it
// waits, it calls the function poll every 50 ms.
func (b *repairBench) awaitRepair(missed *harness.Ledger, poll func()) {
	began := time.Now()
	for waiting := missed.Ads; ; <-time.After(harness.PollEvery) {
		for len(waiting) > 0 && b.targetFinds(missed, waiting[0]) {
			waiting = waiting[1:]
		}
		poll()
		if len(waiting) == 0 && !b.targetIsCopying() {
			return
		}
		if time.Since(began) > repairLimit {
			b.t.Fatalf("the repair has not finished after %v; the target lacks up to %d advertisements", repairLimit, len(waiting))
		}
	}
}

func (b *repairBench) targetFinds(missed *harness.Ledger, ad harness.LedgerAd) bool {
	found, err := missed.FoundOn(b.target, ad.Multihashes[len(ad.Multihashes)-1:])
	if err != nil && !errors.Is(err, harness.ErrUndecided) {
		b.t.Fatal(err)
	}
	return found
}

func (b *repairBench) targetIsCopying() bool {
	node, err := b.target.API().Node(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	return len(node.Copies) > 0
}

// restartBoth restarts the indexers with additional flags.
func (b *repairBench) restartBoth(flags ...string) {
	for _, ix := range b.Indexers {
		ix.Kill()
		ix.Extra = append(ix.Extra, flags...)
		ix.Restart()
	}
	b.awaitSteady()
}

// awaitSteady waits until the pool is healthy, and a short run of lookups gets no 503 or partial response.
func (b *repairBench) awaitSteady() {
	harness.Eventually(b.t, "the pool is steady", func() error {
		if err := errors.Join(harness.CheckHealthy(b.source.Find), harness.CheckHealthy(b.target.Find), b.CheckSurvival(b.t)); err != nil {
			return err
		}
		if err := harness.Miss(b.Frontend, harness.Multihashes("absent", 1)[0], http.StatusNotFound, ""); err != nil {
			return err
		}
		f, err := b.load.run(warmUpWindow)
		if err != nil {
			b.t.Fatal(err)
		}
		if f.undecided > 0 {
			return fmt.Errorf("%d answers were 503 or partial", f.undecided)
		}
		return nil
	})
}

// startCosts starts a measurement. The returned function ends it, and adds the elapsed time and each daemon's CPU time to the table.
func (b *repairBench) startCosts(name string) (done func()) {
	began := time.Now()
	var before []time.Duration
	for _, p := range b.daemons {
		before = append(before, harness.CPUTime(b.t, p))
	}
	return func() {
		b.table.add(name+": elapsed, s", sideThis, time.Since(began).Seconds())
		for n, p := range b.daemons {
			b.table.add(name+": CPU time of the "+p.Name+", s", sideThis, (harness.CPUTime(b.t, p) - before[n]).Seconds())
		}
	}
}

// startLookups starts sending lookups in the background. The returned function stops them, and adds their measurements to the table.
func (b *repairBench) startLookups(name string) (stop func() loadFigures) {
	l := b.load
	l.seed, l.stop = name, new(atomic.Bool)
	var f loadFigures
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		f, err = l.run(repairLimit)
	}()
	b.t.Cleanup(func() {
		l.stop.Store(true)
		<-ended
	})
	began, sourceCPU := time.Now(), harness.CPUTime(b.t, b.source.Process)
	return func() loadFigures {
		<-time.After(time.Until(began.Add(l.every))) // wait long enough for each connection to send one lookup
		l.stop.Store(true)
		<-ended
		if err != nil {
			b.t.Fatalf("lookups %s: %v", name, err)
		}
		sourceCPU = harness.CPUTime(b.t, b.source.Process) - sourceCPU
		b.table.add(name+": elapsed, s", sideThis, f.elapsed.Seconds())
		b.table.add(name+": CPU time of the source, s", sideThis, sourceCPU.Seconds())
		b.table.add(name+": lookups", sideThis, float64(len(f.took)))
		b.table.add(name+": lookups that were 503 or partial", sideThis, float64(f.undecided))
		b.table.add(name+": p50, ms", sideThis, milliseconds(f.at(0.5)))
		b.table.add(name+": p99, ms", sideThis, milliseconds(f.at(0.99)))
		return f
	}
}

func (b *repairBench) measureWindow(name string) loadFigures {
	stop := b.startLookups(name)
	<-time.After(repairWindow)
	return stop()
}

// addRatios adds the latencies during a scrub or copy to the table, relative to the latencies before it and to those after it. The
// difference between the two ratios shows the measurement noise.
func (b *repairBench) addRatios(work string, before, during, after loadFigures) {
	for _, percent := range []float64{50, 99} {
		row := fmt.Sprintf("**p%v during the %s**, relative to ", percent, work)
		share := percent / 100
		b.table.add(row+"before", sideThis, float64(during.at(share))/float64(before.at(share)))
		b.table.add(row+"after", sideThis, float64(during.at(share))/float64(after.at(share)))
	}
}
