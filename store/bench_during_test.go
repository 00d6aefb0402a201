package store

import (
	"cmp"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

const (
	duringRate = 60_000 // multihashes per second
	duringAd   = 10_000 // multihashes per advertisement
)

// BenchmarkFindDuringIngest compares the CPU time of Find in two copies of a store with LOAD_N (10 million)
// multihashes and LOAD_MEMORY_MIB (1024) of memory. One copy is at rest and fully compacted. The other ingests
// 60,000 multihashes per second for LOAD_SECONDS (10). If LOAD_DIR is set, the original store is kept there for
// later runs. With the default memory, a cycle of filling, flushing and compacting a memtable takes 270 seconds:
//
//	LOAD_N=200000000 LOAD_SECONDS=600 go test -run '^$' -bench FindDuringIngest -benchtime 1x -timeout 0 -v ./store
//
// The results are the CPU time of the thread that calls Find, including system calls. They exclude HTTP, the writer and background
// work. Hits are chosen uniformly from all stored multihashes, and their records are cached. The store's files must be in the page
// cache too: if disk-read-MB is not small, put LOAD_DIR and TMPDIR on a tmpfs.
func BenchmarkFindDuringIngest(b *testing.B) {
	n := benchNumber(b, "LOAD_N", 10_000_000) / duringAd * duringAd
	seconds := benchNumber(b, "LOAD_SECONDS", 10)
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
		read, written := procNumber("/proc/self/io", "read_bytes"), procNumber("/proc/self/io", "wchar")
		start, added := time.Now(), seconds*duringRate
		done := make(chan error, 1)
		go func() { done <- ingesting.ingest(added) }()
		var samples []findCosts
		for tick := time.Tick(time.Second / 2); len(done) == 0; <-tick {
			samples = append(samples, sampleCosts(b, resting, ingesting))
			if len(samples)%60 == 0 {
				b.Logf("%d multihashes: %+.1f", ingesting.n.Load(), averageCosts(samples[len(samples)-60:]))
			}
		}
		storetest.Must(b, <-done)
		costs := averageCosts(samples)
		b.ReportMetric(costs.restingHit, "resting-hit-us")
		b.ReportMetric(costs.hit/costs.restingHit, "hit-ratio")
		b.ReportMetric(costs.restingMiss, "resting-miss-us")
		b.ReportMetric(costs.miss/costs.restingMiss, "miss-ratio")
		b.ReportMetric(float64(added)/time.Since(start).Seconds(), "mh/s")
		b.ReportMetric(float64(procNumber("/proc/self/io", "wchar")-written)/float64(added), "written-bytes/mh")
		b.ReportMetric(float64(procNumber("/proc/self/io", "read_bytes")-read)/1e6, "disk-read-MB")
	}
}

// loadCompacted creates a fully compacted store with the multihashes numbered below n.
func loadCompacted(b *testing.B, cfg Config, n uint64) {
	im, loader := openImport(b, cfg)
	var mhs benchMHs
	ps := make([]postings.Posting, duringAd)
	for first := uint64(0); first < n; first += duringAd {
		ids, err := loader.Add([]LoadRecord{loadRecord(strconv.AppendUint(nil, first, 10), benchMetadata)})
		storetest.Must(b, err)
		for i, mh := range mhs.from(first, duringAd) {
			ps[i] = postings.Posting{Hash: loader.Hash(mh), ID: ids[0]}
		}
		storetest.Must(b, loader.Put(ps, nil))
	}
	storetest.Must(b, loader.End(), im.Close())
	s := openWith(b, cfg)
	storetest.Must(b, s.Compact(b.Context()), s.Close())
}

// growingStore is a store that contains the multihashes numbered below n.
type growingStore struct {
	*Store
	n atomic.Uint64
}

// openCopy opens a copy of a store that loadCompacted has created. The copy consists of hard links.
func openCopy(b *testing.B, cfg Config, n uint64) *growingStore {
	original, err := Open(cfg)
	storetest.Must(b, err)
	cfg.Dir = filepath.Join(b.TempDir(), "copy")
	storetest.Must(b, original.Checkpoint(cfg.Dir), original.Close())
	s := &growingStore{Store: openWith(b, cfg)}
	s.n.Store(n)
	for number := uint64(0); number < n; number += duringAd {
		s.find(b, number, true) // loads the record of each ad into the cache
	}
	return s
}

// ingest adds multihashes at duringRate.
func (s *growingStore) ingest(multihashes uint64) error {
	writer := storeWriter{s: s.Store, publisher: "writer"}
	var mhs benchMHs
	start := time.Now()
	for added := uint64(0); added < multihashes; added += duringAd {
		time.Sleep(time.Until(start.Add(time.Duration(added) * time.Second / duringRate)))
		if err := writer.begin(added / duringAd); err != nil {
			return err
		}
		if err := errors.Join(writer.put(mhs.from(s.n.Load(), duringAd)), writer.commit()); err != nil {
			return err
		}
		s.n.Add(duringAd)
	}
	return nil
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

func averageCosts(samples []findCosts) (average findCosts) {
	n := float64(len(samples))
	for _, s := range samples {
		average.hit += s.hit / n
		average.miss += s.miss / n
		average.restingHit += s.restingHit / n
		average.restingMiss += s.restingMiss / n
	}
	return average
}

// sampleCosts measures a few hundred lookups of each kind. It uses a random order, because the first lookups after
// a pause find the CPU's caches cold.
func sampleCosts(b *testing.B, resting, ingesting *growingStore) (costs findCosts) {
	const lookups = 250
	kinds := []struct {
		store *growingStore
		first uint64
		cost  *float64
	}{
		{resting, 0, &costs.restingHit},
		{resting, missing, &costs.restingMiss},
		{ingesting, 0, &costs.hit},
		{ingesting, missing, &costs.miss},
	}
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for _, i := range rand.Perm(len(kinds)) {
		kind := kinds[i]
		start := threadTime(b)
		for range lookups {
			kind.store.find(b, kind.first+rand.Uint64N(kind.store.n.Load()), kind.first != missing)
		}
		*kind.cost = (threadTime(b) - start).Seconds() * 1e6 / lookups
	}
	return costs
}

// threadTime returns the CPU time that the calling thread has used.
func threadTime(b *testing.B) time.Duration {
	var t unix.Timespec
	storetest.Must(b, unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t))
	return time.Duration(t.Nano())
}
