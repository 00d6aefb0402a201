package store

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/store/internal/storetest"
	"github.com/signpost-index/signpost/store/postings"
)

const (
	duringRate   = 60_000 // multihashes per second
	duringAd     = 10_000 // multihashes per advertisement
	duringPhases = 12
)

// BenchmarkFindDuringIngest compares the CPU time of Find in two copies of a store with LOAD_N (10 million)
// multihashes and LOAD_MEMORY_MIB (1024) of memory. One copy is at rest and fully compacted. The other ingests
// 60,000 multihashes per second. If LOAD_DIR is set, the original store is kept there for later runs.
//
// The cost of a lookup depends on how many postings are not in pages yet, which varies in a cycle that lasts until
// the store has grown by half or more. The benchmark samples that cycle at 12 points, and ingests at full speed
// between them. At each point it alternates between the two copies.
//
// The times are those of the thread that calls Find, including system calls. They exclude HTTP and the writer.
// Hits are uniform over all stored multihashes, and the records are cached. So must the files be: if disk-read-MB is
// not small, put LOAD_DIR and TMPDIR on a tmpfs.
func BenchmarkFindDuringIngest(b *testing.B) {
	n := benchNumber(b, "LOAD_N", 10_000_000) / duringAd * duringAd
	cfg := Config{
		Dir:         filepath.Join(cmp.Or(os.Getenv("LOAD_DIR"), b.TempDir()), "compacted"),
		MemoryBytes: int64(benchNumber(b, "LOAD_MEMORY_MIB", 1024)) << 20,
	}
	if isMissing(cfg.Dir) {
		loadCompacted(b, cfg, n)
	}
	_, err := warm(cfg.Dir)
	storetest.Must(b, err)
	for b.Loop() {
		resting, ingesting := openCopy(b, cfg, n), openCopy(b, cfg, n)
		var total findCosts
		var ingestCPU float64
		read := procNumber("/proc/self/io", "read_bytes")
		for range duringPhases {
			resting.readRecords(b)
			start := cpuSeconds()
			ingesting.fastForward(b, n*3/4/duringPhases)
			ingestCPU += cpuSeconds() - start
			costs := measureDuringIngest(b, resting, ingesting)
			b.Logf("%d multihashes: hit %.1f µs against %.1f at rest, miss %.1f against %.1f",
				ingesting.n, costs.hit, costs.restingHit, costs.miss, costs.restingMiss)
			total.add(costs, 1.0/duringPhases)
		}
		b.ReportMetric(total.restingHit, "resting-hit-us")
		b.ReportMetric(total.hit, "hit-us")
		b.ReportMetric(total.restingMiss, "resting-miss-us")
		b.ReportMetric(total.miss, "miss-us")
		b.ReportMetric((0.3*total.hit+0.7*total.miss)/(0.3*total.restingHit+0.7*total.restingMiss), "ratio-at-70%-misses")
		b.ReportMetric(ingestCPU*1e6/float64(ingesting.n-n), "ingest-cpu-us/mh")
		b.ReportMetric(float64(procNumber("/proc/self/io", "read_bytes")-read)/1e6, "disk-read-MB")
	}
}

// loadCompacted creates a store with the multihashes numbered below n, all of them in pages.
func loadCompacted(b *testing.B, cfg Config, n uint64) {
	s, err := Open(cfg)
	storetest.Must(b, err)
	loader, err := bulk.Of(s).Loader("bench")
	storetest.Must(b, err)
	var mhs benchMHs
	ps := make([]postings.Posting, duringAd)
	for first := uint64(0); first < n; first += duringAd {
		ids, err := loader.Add([]bulk.LoadRecord{{
			Publisher: "publisher", Provider: "provider", ContextID: strconv.AppendUint(nil, first, 10),
			Metadata: benchMetadata, Multihashes: duringAd,
		}})
		storetest.Must(b, err)
		for i, mh := range mhs.from(first, duringAd) {
			ps[i] = postings.Posting{Hash: loader.Hash(mh), ID: ids[0]}
		}
		storetest.Must(b, loader.Put(ps, nil))
	}
	storetest.Must(b, loader.End(), s.Compact(b.Context()), s.Close())
}

// growingStore is a store that contains the multihashes numbered below n.
type growingStore struct {
	*Store
	n      uint64
	writer storeWriter
	mhs    benchMHs
}

// openCopy opens a copy of a store that loadCompacted has created. The copy consists of hard links.
func openCopy(b *testing.B, cfg Config, n uint64) *growingStore {
	original, err := Open(cfg)
	storetest.Must(b, err)
	cfg.Dir = filepath.Join(b.TempDir(), "copy")
	storetest.Must(b, original.Checkpoint(cfg.Dir), original.Close())
	s := openWith(b, cfg)
	return &growingStore{Store: s, n: n, writer: storeWriter{s: s, publisher: "writer"}}
}

// ingest writes the next advertisement.
func (s *growingStore) ingest() error {
	if err := s.writer.begin(s.n / duringAd); err != nil {
		return err
	}
	err := s.writer.put(s.mhs.from(s.n, duringAd))
	s.n += duringAd
	return errors.Join(err, s.writer.commit())
}

// fastForward ingests at full speed, and then waits for the background work. Its occasional lookups make the store
// compact as it does in production.
func (s *growingStore) fastForward(b *testing.B, multihashes uint64) {
	for end := s.n + multihashes; s.n < end; {
		storetest.Must(b, s.ingest())
		if s.n/duringAd%100 == 0 {
			s.find(b, 0, true)
		}
	}
	s.readRecords(b)
	for idle := 0; idle < 3; {
		before := cpuSeconds()
		s.find(b, 0, true)
		time.Sleep(200 * time.Millisecond)
		idle++
		if cpuSeconds()-before > 0.005 {
			idle = 0
		}
	}
}

// readRecords brings all records into the cache.
func (s *growingStore) readRecords(b *testing.B) {
	for number := uint64(0); number < s.n; number += duringAd {
		s.find(b, number, true)
	}
}

func (s *growingStore) find(b *testing.B, number uint64, want bool) {
	mh := [benchMHBytes]byte{0x12, 32}
	fillMH(mh[:], number)
	values, err := s.Find(mh[:])
	if err != nil || (len(values) == 1) != want {
		b.Fatalf("multihash %d: got %v, %v; want found = %v", number, values, err, want)
	}
}

// findCosts holds the CPU time of a lookup in microseconds.
type findCosts struct{ hit, miss, restingHit, restingMiss float64 }

func (c *findCosts) add(other findCosts, weight float64) {
	c.hit += weight * other.hit
	c.miss += weight * other.miss
	c.restingHit += weight * other.restingHit
	c.restingMiss += weight * other.restingMiss
}

// measureDuringIngest measures lookups in both stores while one of them ingests at duringRate.
func measureDuringIngest(b *testing.B, resting, ingesting *growingStore) (costs findCosts) {
	const rounds, lookups = 10, 1000
	stored := ingesting.n
	var writer sync.WaitGroup
	defer writer.Wait()
	stop := make(chan struct{})
	defer close(stop)
	writer.Go(func() {
		for tick := time.Tick(time.Second * duringAd / duringRate); ; {
			if err := ingesting.ingest(); err != nil {
				b.Error(err)
				return
			}
			select {
			case <-tick:
			case <-stop:
				return
			}
		}
	})
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	measure := func(s *growingStore, from, n uint64) float64 {
		start := threadTime(b)
		for range lookups {
			s.find(b, from+rand.Uint64N(n), from != missing)
		}
		return (threadTime(b) - start).Seconds() * 1e6 / lookups
	}
	for range rounds {
		costs.add(findCosts{
			restingHit:  measure(resting, 0, resting.n),
			hit:         measure(ingesting, 0, stored),
			restingMiss: measure(resting, missing, missing),
			miss:        measure(ingesting, missing, missing),
		}, 1.0/rounds)
	}
	return costs
}

// threadTime returns the CPU time that the calling thread has used.
func threadTime(b *testing.B) time.Duration {
	var t unix.Timespec
	storetest.Must(b, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t))
	return time.Duration(t.Nano())
}
