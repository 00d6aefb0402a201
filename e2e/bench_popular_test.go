package e2e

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

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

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
		dir := workDir(t)
		ix := startIndexer(t, dir, "indexer", "--store-memory", "1GiB", "--freeze-at", "-1", "--any-publisher")
		b := &popularBench{t: t, table: &table, program: sideThis, find: ix.Find, ingest: ix.Ingest, indexer: ix.process}
		b.fill(popularRecords)
		// 5s is the default of --cache-for.
		b.frontend = spawn(t, dir, "frontend", "frontend", "--listen", anyPort, "--pool", writePool(t, dir, ix), "--cache-for", "5s")
		b.url = b.frontend.ready().HTTP
		b.measure()
	})
	t.Run("reference", func(t *testing.T) {
		program, err := buildReference("github.com/ipni/storetheindex")
		if err != nil {
			t.Skipf("without storetheindex: %v", err)
		}
		dir := workDir(t)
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
func startIndexstar(t *testing.T, home, backend string) (url string, p *process) {
	program, err := buildReference("github.com/ipni/indexstar")
	if err != nil {
		t.Fatal(err)
	}
	listen := freeAddr(t)
	p = &process{
		t: t, name: "indexstar", stderr: home + ".log",
		args: []string{"--listen", listen, "--metrics", anyPort, "--backends", backend, "--providersBackends", backend},
		prepare: func(cmd *exec.Cmd) {
			cmd.Path = program
			cmd.Env = append(cmd.Env, "INDEXSTAR_PATH="+home, "HOME="+home)
		},
	}
	p.launch()
	t.Cleanup(p.kill)
	return "http://" + listen, p
}

// popularBench measures one indexer with its frontend.
type popularBench struct {
	t                 *testing.T
	table             *sideTable
	program           string
	find, ingest, url string // the indexer's find and ingest URLs, and the frontend's URL
	indexer, frontend *process

	large    *chain                // the provider with many records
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
func pushDeal(c *chain, provider peer.ID, own multihash.Multihash, shared []multihash.Multihash) {
	ad := c.ad(string(own), c.entries(append(slices.Clone(shared), own), 1000)[0])
	ad.Provider = provider.String()
	ad.Metadata = dealMetadata(own)
	c.push(ad)
}

// fill ingests the popular multihashes, without looking them up.
func (b *popularBench) fill(records int) {
	t := b.t
	b.kinds = []popularKind{{"many records", multihashes("records", popularRounds)}, {"many providers", multihashes("providers", popularRounds)}}
	b.large = newChain(t, "large")
	b.ordinary = multihashes("ordinary", records)
	for _, own := range b.ordinary {
		pushDeal(b.large, b.large.id, own, b.kinds[0].mhs)
	}
	b.large.announce(b.ingest)
	many, own := newChain(t, "many"), multihashes("one per provider", popularProviders)
	for i := range own {
		provider, err := peer.IDFromPrivateKey(keyOf(t, fmt.Sprint("provider ", i)))
		if err != nil {
			t.Fatal(err)
		}
		pushDeal(many, provider, own[i], b.kinds[1].mhs)
	}
	many.announce(b.ingest)
	b.awaitRecords(b.ordinary[records-popularBatch:], 1)
	b.awaitRecords(b.ordinary[:popularBatch], 1) // ads are not applied in order, so wait for the oldest ones too
	b.awaitRecords(own, 1)
	untilIdle(t, b.indexer)
}

// awaitRecords waits until the indexer has the given number of records for each multihash. It checks the multihashes from last to first,
// so that it sends few requests while ingest is in progress.
func (b *popularBench) awaitRecords(mhs []multihash.Multihash, want int) {
	within(b.t, 30*time.Minute, "the indexer applies the advertisements", func() error {
		for ; len(mhs) > 0; mhs = mhs[:len(mhs)-1] {
			if got, err := findJSON(b.find, raw(mhs[len(mhs)-1])); err != nil || len(got) != want {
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
	eventually(b.t, "the frontend finds content", func() error { return fetchAndDiscard(b.t.Context(), b.nextOrdinary(routingPath), asJSON) })
	runtime.GC()
	b.measureFirst()
	b.measureRepeated()
	b.measureIngest()
	b.measureNeighbors() // runs last, because it may leave a backlog of requests
}

// nextOrdinary returns the URL of an ordinary multihash that has not been requested recently.
func (b *popularBench) nextOrdinary(path string) string {
	return b.url + path + raw(b.ordinary[int(b.next.Add(1))%len(b.ordinary)]).String()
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
			a := mustGet(b.t, b.url+routingPath+raw(mh).String(), asJSON)
			b.add("first lookup, "+kind.name+": ms", time.Since(began).Seconds()*1e3)
			b.add("first lookup, "+kind.name+": ms of CPU", (b.cpu()-cpu).Seconds()*1e3)
			ids := routingID.FindAllString(string(a.body), -1)
			slices.Sort(ids)
			b.add("first lookup, "+kind.name+": providers in the answer", float64(len(slices.Compact(ids))))
			if b.program == sideThis && a.status != http.StatusOK {
				b.t.Fatalf("%s: status %d", kind.name, a.status)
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
		for _, accept := range []string{asJSON, "application/x-ndjson"} {
			ordinary := cost(accept, func() string { return b.nextOrdinary(routingPath) })
			b.add("ordinary hit, "+accept+": us of CPU", ordinary)
			for _, kind := range b.kinds {
				popular := cost(accept, func() string { return b.url + routingPath + raw(kind.mhs[0]).String() })
				b.add("repeated lookup, "+kind.name+", "+accept+": times an ordinary hit", popular/ordinary)
			}
		}
	}
}

// measureNeighbors measures how lookups of popular multihashes slow down ordinary lookups. It sends 500 ordinary lookups per second,
// with and without 32 other connections that request complete answers for a popular multihash.
func (b *popularBench) measureNeighbors() {
	p99 := func() time.Duration {
		return b.request(4, 8*time.Millisecond, asJSON, func() string { return b.nextOrdinary("/cid/") }).at(0.99)
	}
	for range popularRounds {
		untilIdle(b.t, b.indexer)
		alone := p99()
		ctx, stop := context.WithCancel(b.t.Context())
		var large sync.WaitGroup
		var answers atomic.Int64
		for n := range sideConns {
			large.Go(func() {
				url := b.url + "/cid/" + raw(b.kinds[n%len(b.kinds)].mhs[0]).String()
				for ctx.Err() == nil {
					if fetchAndDiscard(ctx, url, asJSON) == nil {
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
		b.large.announce(b.ingest)
		b.awaitRecords(own[len(own)-20:], want)
		return float64(exactCPU(b.t, b.indexer) - before)
	}
	for round := range popularRounds {
		var ingest, removal [2]float64 // index 0 is for ordinary ads, and index 1 for popular ads
		for popular := range 2 {
			own := multihashes(fmt.Sprint("ingest ", round, popular), popularBatch)
			for _, mh := range own {
				shared := b.kinds[0].mhs
				if popular == 0 {
					shared = multihashes(string(mh), len(shared))
				}
				pushDeal(b.large, b.large.id, mh, shared)
			}
			ingest[popular] = cost(own, 1)
			for _, mh := range own {
				b.large.remove(string(mh))
			}
			// Removals may be applied in any order, so append an ad with content and wait for that content instead.
			end := multihashes(fmt.Sprint("end ", round, popular), 20)
			b.large.add(string(end[0]), end)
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
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode == http.StatusOK {
		return err
	}
	return errors.New(resp.Status)
}

// exactCPU is like cpuTime, but is not rounded to clock ticks. It omits the time of threads that have exited, but Go programs rarely end a
// thread.
func exactCPU(t *testing.T, p *process) (total time.Duration) {
	t.Helper()
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", p.daemon.PID()))
	if err != nil || len(files) == 0 {
		t.Fatalf("%s has no scheduler statistics: %v", p.name, err)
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
	own, other := multihashes("own", popularRecords), multihashes("other", popularRecords)
	var costs [2]time.Duration
	for popular := range costs {
		s, err := store.Open(store.Config{Dir: filepath.Join(workDir(t), "store")})
		if err != nil {
			t.Fatal(err)
		}
		runtime.GC()
		before := ownCPU(t)
		var last store.AdRef
		for _, kind := range []store.EffectKind{store.EffectContent, store.EffectRemove} {
			for i, mh := range own {
				last = store.AdRef{Ad: cid.NewCidV1(uint64(kind), mh), Prev: last.Ad, Pos: last.Pos + 1}
				w, err := s.Begin(store.Ad{AdRef: last, Publisher: "publisher", Provider: "provider", ContextID: mh, Metadata: bitswap})
				if err == nil && kind == store.EffectContent {
					err = w.Put([]multihash.Multihash{mh, other[i*(1-popular)]})
				}
				if err == nil {
					_, err = w.Commit(store.Effect{Kind: kind, Verdict: store.Applied})
				}
				if err != nil {
					t.Fatal(err)
				}
			}
			compacting := ownCPU(t)
			if err := s.Compact(t.Context()); err != nil {
				t.Fatal(err)
			}
			t.Logf("popular=%d, effect %d: compaction took %v of CPU", popular, kind, ownCPU(t)-compacting)
		}
		costs[popular] = ownCPU(t) - before
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
	table.add("store alone, ingest, removal and compactions: CPU, times that of other ads", sideThis, float64(costs[1])/float64(costs[0]))
}
