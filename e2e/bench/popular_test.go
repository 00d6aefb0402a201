package bench

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
	"github.com/signpost-index/signpost/store"
)

const (
	popularRecords = 100_000
	// popularReferenceRecords is used instead of popularRecords for storetheindex, which would take much longer with more records.
	popularReferenceRecords = 20_000
	popularProviders        = 2000
	// popularRounds is the number of times that each measurement is repeated. Each measurement of a first lookup needs a multihash that has
	// never been looked up, so this is also the number of popular multihashes of each kind.
	popularRounds = 3
	popularSlice  = 2 * time.Second
	popularBatch  = 1000 // number of ads in each sample of the cost of ingest and removal

	routingPath = "/routing/v1/providers/"
)

// TestBenchPopular measures the cost of popular multihashes, which have very many records or providers. It compares Signpost's frontend and
// indexer with the reference implementations, indexstar and storetheindex. It runs only with SIGNPOST_BENCH=1.
func TestBenchPopular(t *testing.T) {
	if os.Getenv("SIGNPOST_BENCH") != "1" {
		t.Skip("SIGNPOST_BENCH=1 is not set")
	}
	var table sideTable
	t.Run("signpost", func(t *testing.T) {
		dir := harness.WorkDir(t)
		ix := harness.StartIndexer(t, dir, "indexer", "--store-memory", "1GiB", "--freeze-at", "-1", "--any-publisher")
		b := &popularBench{t: t, table: &table, program: sideThis, find: ix.Find, ingest: ix.Ingest, indexer: ix.Process}
		b.fill(popularRecords)
		// 5s is the default of --cache-for.
		b.frontend = harness.Spawn(t, dir, "frontend", "frontend", "--listen", harness.AnyPort, "--pool", harness.WritePool(t, dir, ix),
			"--cache-for", "5s")
		b.url = b.frontend.AwaitReady().HTTP
		b.measure()
	})
	t.Run("reference", func(t *testing.T) {
		program, err := buildReference("github.com/ipni/storetheindex")
		if err != nil {
			t.Skipf("without storetheindex: %v", err)
		}
		dir := harness.WorkDir(t)
		b := &popularBench{t: t, table: &table, program: "indexstar and storetheindex"}
		b.find, b.ingest, b.indexer = startReference(t, program, filepath.Join(dir, sideReference))
		b.fill(popularReferenceRecords)
		b.url, b.frontend = startIndexstar(t, filepath.Join(dir, "indexstar"), b.find)
		b.measure()
	})
	t.Run("store", func(t *testing.T) { measurePopularStore(t, &table) })
	t.Logf("\n%s", &table)
}

// startIndexstar starts the reference frontend with its usual settings.
func startIndexstar(t *testing.T, home, backend string) (url string, p *harness.Process) {
	program, err := buildReference("github.com/ipni/indexstar")
	if err != nil {
		t.Fatal(err)
	}
	listen := harness.FreeAddr(t)
	p = &harness.Process{
		T: t, Name: "indexstar", Stderr: home + ".log",
		Args: []string{"--listen", listen, "--metrics", harness.AnyPort, "--backends", backend, "--providersBackends", backend},
		Prepare: func(cmd *exec.Cmd) {
			cmd.Path = program
			cmd.Env = append(cmd.Env, "INDEXSTAR_PATH="+home, "HOME="+home)
		},
	}
	p.Launch()
	t.Cleanup(p.Kill)
	return "http://" + listen, p
}

// popularBench measures one indexer with its frontend.
type popularBench struct {
	t                 *testing.T
	table             *sideTable
	program           string
	find, ingest, url string // the indexer's find and ingest URLs, and the frontend's URL
	indexer, frontend *harness.Process

	large    *harness.Chain        // the provider with many records
	ordinary []multihash.Multihash // multihashes that have only one record each
	next     atomic.Int64          // index of the next ordinary multihash to request
	kinds    []popularKind
}

// popularKind is a set of multihashes that have the same records.
type popularKind struct {
	name string
	mhs  []multihash.Multihash
}

// dealMetadata returns the Graphsync metadata of a Filecoin storage deal, whose piece CID has the same digest as piece.
func dealMetadata(piece multihash.Multihash) []byte {
	return slices.Concat([]byte("\x90\x12\xa3\x68PieceCID\xd8\x2a\x58\x28\x00\x01\x81\xe2\x03\x92\x20\x20"), piece[2:],
		[]byte("\x6cVerifiedDeal\xf5\x6dFastRetrieval\xf5"))
}

// pushDeal publishes an ad for a storage deal. Its entries are the multihashes in the argument shared, plus the one in the argument own.
// That last multihash is also the ad's context ID.
func pushDeal(c *harness.Chain, provider peer.ID, own multihash.Multihash, shared []multihash.Multihash) {
	ad := c.Ad(string(own), c.Entries(append(slices.Clone(shared), own), 1000)[0])
	ad.Provider = provider.String()
	ad.Metadata = dealMetadata(own)
	c.Push(ad)
}

// fill ingests the popular multihashes, without looking them up.
func (b *popularBench) fill(records int) {
	t := b.t
	b.kinds = []popularKind{{"many records", harness.Multihashes("records", popularRounds)},
		{"many providers", harness.Multihashes("providers", popularRounds)}}
	b.large = harness.NewChain(t, "large")
	b.ordinary = harness.Multihashes("ordinary", records)
	for _, own := range b.ordinary {
		pushDeal(b.large, b.large.ID, own, b.kinds[0].mhs)
	}
	b.large.Announce(b.ingest)
	many, own := harness.NewChain(t, "many"), harness.Multihashes("one per provider", popularProviders)
	for i := range own {
		provider, err := peer.IDFromPrivateKey(harness.KeyOf(t, fmt.Sprint("provider ", i)))
		if err != nil {
			t.Fatal(err)
		}
		pushDeal(many, provider, own[i], b.kinds[1].mhs)
	}
	many.Announce(b.ingest)
	b.awaitRecords(b.ordinary[records-popularBatch:], 1)
	b.awaitRecords(b.ordinary[:popularBatch], 1) // ads are not applied in order, so wait for the oldest ones too
	b.awaitRecords(own, 1)
	untilIdle(t, b.indexer)
}

// awaitRecords waits until the indexer has the given number of records for each multihash. It checks the multihashes from last to first,
// so that it sends few requests while ingest is in progress.
func (b *popularBench) awaitRecords(mhs []multihash.Multihash, want int) {
	harness.Within(b.t, 30*time.Minute, "the indexer applies the advertisements", func() error {
		for ; len(mhs) > 0; mhs = mhs[:len(mhs)-1] {
			if got, err := harness.FindJSON(b.find, harness.Raw(mhs[len(mhs)-1])); err != nil || len(got) != want {
				return fmt.Errorf("%d records, %v", len(got), err)
			}
		}
		return nil
	})
}

func (b *popularBench) add(row string, figure float64) {
	b.t.Logf("%s: %.4g", row, figure)
	b.table.add(row, b.program, figure)
}

func (b *popularBench) measure() {
	harness.Eventually(b.t, "the frontend finds content", func() error {
		return fetchAndDiscard(b.t.Context(), b.nextOrdinary(routingPath), harness.AsJSON)
	})
	runtime.GC()
	b.measureFirst()
	b.measureRepeated()
	b.measureIngest()
	b.measureNeighbors() // runs last, because it may leave a backlog of requests
}

// nextOrdinary returns the URL of an ordinary multihash that has not been requested recently.
func (b *popularBench) nextOrdinary(path string) string {
	return b.url + path + harness.Raw(b.ordinary[int(b.next.Add(1))%len(b.ordinary)]).String()
}

// cpu returns the CPU time of the frontend and the indexer together.
func (b *popularBench) cpu() time.Duration {
	return exactCPU(b.t, b.frontend) + exactCPU(b.t, b.indexer)
}

var routingID = regexp.MustCompile(`"ID":"\w+"`)

func (b *popularBench) measureFirst() {
	for _, kind := range b.kinds {
		for _, mh := range kind.mhs {
			untilIdle(b.t, b.indexer)
			cpu, began := b.cpu(), time.Now()
			a := harness.MustGet(b.t, b.url+routingPath+harness.Raw(mh).String(), harness.AsJSON)
			b.add("first lookup, "+kind.name+": ms", time.Since(began).Seconds()*1e3)
			b.add("first lookup, "+kind.name+": ms of CPU", (b.cpu()-cpu).Seconds()*1e3)
			ids := routingID.FindAllString(string(a.Body), -1)
			slices.Sort(ids)
			b.add("first lookup, "+kind.name+": providers in the answer", float64(len(slices.Compact(ids))))
			if b.program == sideThis && a.Status != http.StatusOK {
				b.t.Fatalf("%s: status %d", kind.name, a.Status)
			}
		}
	}
}

func (b *popularBench) measureRepeated() {
	cost := func(accept string, url func() string) float64 {
		before := b.cpu()
		f := b.request(2, 0, accept, url)
		return perUnit(b.cpu()-before, len(f.took))
	}
	for range popularRounds {
		for _, accept := range []string{harness.AsJSON, "application/x-ndjson"} {
			ordinary := cost(accept, func() string { return b.nextOrdinary(routingPath) })
			b.add("ordinary hit, "+accept+": us of CPU", ordinary)
			for _, kind := range b.kinds {
				popular := cost(accept, func() string { return b.url + routingPath + harness.Raw(kind.mhs[0]).String() })
				b.add("repeated lookup, "+kind.name+", "+accept+": times an ordinary hit", popular/ordinary)
			}
		}
	}
}

// measureNeighbors measures how lookups of popular multihashes slow down ordinary lookups. It sends 500 ordinary lookups per second,
// with and without 32 other connections that request complete answers for a popular multihash.
func (b *popularBench) measureNeighbors() {
	p99 := func() time.Duration {
		return b.request(4, 8*time.Millisecond, harness.AsJSON, func() string { return b.nextOrdinary("/cid/") }).at(0.99)
	}
	for range popularRounds {
		untilIdle(b.t, b.indexer)
		alone := p99()
		ctx, stop := context.WithCancel(b.t.Context())
		var large sync.WaitGroup
		var answers atomic.Int64
		for n := range sideConns {
			large.Go(func() {
				url := b.url + "/cid/" + harness.Raw(b.kinds[n%len(b.kinds)].mhs[0]).String()
				for ctx.Err() == nil {
					if fetchAndDiscard(ctx, url, harness.AsJSON) == nil {
						answers.Add(1)
					}
				}
			})
		}
		began := time.Now()
		beside := p99()
		stop()
		large.Wait()
		b.add("ordinary lookups alone: p99 in ms", alone.Seconds()*1e3)
		b.add("ordinary lookups beside popular ones: times their usual p99", float64(beside)/float64(alone))
		b.add("popular lookups in full: answers/s", float64(answers.Load())/time.Since(began).Seconds())
	}
}

// measureIngest measures the CPU time to ingest and to remove ads that contain the popular multihashes. The baseline is ads of the same
// size that contain only new multihashes.
func (b *popularBench) measureIngest() {
	cost := func(own []multihash.Multihash, want int) float64 {
		before := exactCPU(b.t, b.indexer)
		b.large.Announce(b.ingest)
		b.awaitRecords(own[len(own)-20:], want)
		return float64(exactCPU(b.t, b.indexer) - before)
	}
	for round := range popularRounds {
		var ingest, removal [2]float64 // index 0 is for ordinary ads, and index 1 for popular ads
		for popular := range 2 {
			own := harness.Multihashes(fmt.Sprint("ingest ", round, popular), popularBatch)
			for _, mh := range own {
				shared := b.kinds[0].mhs
				if popular == 0 {
					shared = harness.Multihashes(string(mh), len(shared))
				}
				pushDeal(b.large, b.large.ID, mh, shared)
			}
			ingest[popular] = cost(own, 1)
			for _, mh := range own {
				b.large.Remove(string(mh))
			}
			// Removals may be applied in any order, so append an ad with content and wait for that content instead.
			end := harness.Multihashes(fmt.Sprint("end ", round, popular), 20)
			b.large.Add(string(end[0]), end)
			removal[popular] = cost(end, 1)
			b.awaitRecords(own, 0)
		}
		b.add("ingest of a popular ad: CPU, times that of another", ingest[1]/ingest[0])
		b.add("removal of a popular ad: CPU, times that of another", removal[1]/removal[0])
	}
}

// request sends requests on conns connections for the duration popularSlice. The argument interval is the minimum time between two requests
// on one connection. The reference implementation may fail under load, and the latency of a failed request is recorded like any other.
func (b *popularBench) request(conns int, interval time.Duration, accept string, url func() string) loadFigures {
	var mu sync.Mutex
	var f loadFigures
	var failed error
	var wg sync.WaitGroup
	end := time.Now().Add(popularSlice)
	for range conns {
		wg.Go(func() {
			for began := time.Now(); began.Before(end); began = time.Now() {
				err := fetchAndDiscard(b.t.Context(), url(), accept)
				took := time.Since(began)
				mu.Lock()
				f.took = append(f.took, took)
				if err != nil {
					failed = err
					f.undecided++
				}
				mu.Unlock()
				if took < interval {
					<-time.After(interval - took)
				}
			}
		})
	}
	wg.Wait()
	if failed != nil && b.program == sideThis {
		b.t.Errorf("%d of %d requests failed: %v", f.undecided, len(f.took), failed)
	} else if failed != nil {
		b.t.Logf("%d of %d requests failed: %v", f.undecided, len(f.took), failed)
	}
	slices.Sort(f.took)
	return f
}

// fetchAndDiscard reads an answer, and returns an error unless its status is 200.
func fetchAndDiscard(ctx context.Context, url, accept string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", accept)
	req.Header.Set("Accept-Encoding", "gzip") // Go clients send this header; setting it here stops net/http from decompressing the body
	resp, err := harness.Client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode == http.StatusOK {
		return err
	}
	return errors.New(resp.Status)
}

// exactCPU is like CPUTime, but is not rounded to clock ticks. It omits the time of threads that have exited, but Go programs rarely end a
// thread.
func exactCPU(t *testing.T, p *harness.Process) (total time.Duration) {
	t.Helper()
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.Daemon.PID()))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s has no scheduler statistics: %v", p.Name, err)
	}
	for _, file := range files {
		text, _ := os.ReadFile(file) // fails if the thread has just exited
		running, _, _ := strings.Cut(string(text), " ")
		nanos, _ := strconv.ParseInt(running, 10, 64)
		total += time.Duration(nanos)
	}
	return total
}

// measurePopularStore compares the CPU time that two stores need to add popularRecords ads, remove them, and compact their postings. In
// one store, all ads share a multihash. In the other, no multihash is shared.
func measurePopularStore(t *testing.T, table *sideTable) {
	own, other := harness.Multihashes("own", popularRecords), harness.Multihashes("other", popularRecords)
	var costs [2]time.Duration
	for popular := range costs {
		s, err := store.Open(store.Config{Dir: filepath.Join(harness.WorkDir(t), "store")})
		if err != nil {
			t.Fatal(err)
		}
		runtime.GC()
		before := harness.OwnCPU(t)
		chain := storefill.NewChain("publisher", "provider")
		for _, kind := range []facts.Kind{facts.Addition, facts.Removal} {
			for i, mh := range own {
				ad := chain.Next(kind, string(mh), string(harness.Bitswap))
				if err := storefill.Apply(s.Reader, chain.Publisher, ad, mh, other[i*(1-popular)]); err != nil {
					t.Fatal(err)
				}
			}
			compacting := harness.OwnCPU(t)
			if err := s.Compact(t.Context()); err != nil {
				t.Fatal(err)
			}
			t.Logf("popular=%d, effect %d: compaction took %v of CPU", popular, kind, harness.OwnCPU(t)-compacting)
		}
		costs[popular] = harness.OwnCPU(t) - before
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	table.add("store alone, ingest, removal and compactions: CPU, times that of other ads", sideThis, float64(costs[1])/float64(costs[0]))
}
