package store

import (
	"cmp"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// BenchmarkLookups looks up the record IDs of single hashes in three compacted indexes, each with 64 MiB of memory:
//   - small: a store with 3 million multihashes
//   - large: a store with LOAD_N (10 million) multihashes
//   - plain: PLAIN_N (one million) multihashes in the layout of plain_test.go
//
// It creates the indexes that are not yet in LOAD_DIR, and reads their files into the page cache. Set LOAD_COLD to skip the reading,
// when running in a cgroup with less memory than the index needs.
func BenchmarkLookups(b *testing.B) {
	dir := cmp.Or(os.Getenv("LOAD_DIR"), b.TempDir())
	b.Run("small", func(b *testing.B) { lookUpInStore(b, filepath.Join(dir, "small"), 3_000_000) })
	b.Run("large", func(b *testing.B) {
		lookUpInStore(b, filepath.Join(dir, "store"), benchNumber(b, "LOAD_N", 10_000_000))
	})
	b.Run("plain", func(b *testing.B) { lookUpInPlain(b, filepath.Join(dir, "base"), benchNumber(b, "PLAIN_N", 1_000_000)) })
}

const lookupsMemory = 64 << 20

func isMissing(dir string) bool {
	_, err := os.Stat(dir)
	return err != nil
}

func liveHeap() float64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // a second collection clears sync.Pools and finalized objects
	runtime.ReadMemStats(&m)
	return float64(m.HeapAlloc)
}

func lookUpInStore(b *testing.B, dir string, n uint64) {
	if isMissing(dir) {
		benchLoad(b, dir, n, DefaultMemoryBytes, false)
	}
	cfg := Config{Dir: dir, MemoryBytes: lookupsMemory}
	loaded, err := Open(cfg)
	storetest.Must(b, err)
	storetest.Must(b, errors.Join(compactPostings(b.Context(), loaded), loaded.Close()))
	heap := liveHeap()
	s, err := Open(cfg)
	storetest.Must(b, err)
	defer func() { storetest.Must(b, s.Close()) }()
	b.Logf("the open store takes %.0f bytes of the heap", liveHeap()-heap)
	var ids []uint64
	lookUp(b, dir, n, func(i uint64) (_ []uint64, err error) {
		var h postings.Hash
		binary.BigEndian.PutUint64(h[:], loadedPrefix(i))
		ids, err = s.state.Index.AppendFind(ids[:0], h, 0)
		return ids, err
	})
}

// lookUpInPlain measures lookups in the baseline. It fills the database in key order, which is fast and produces a single level.
func lookUpInPlain(b *testing.B, dir string, n uint64) {
	key := func(i uint64) multihash.Multihash {
		step := (1<<64 - 1) / n
		mh := binary.BigEndian.AppendUint64([]byte{multihash.SHA2_256, 32}, i%n*step+mix(i)%step)
		for part := range uint64(3) {
			mh = binary.BigEndian.AppendUint64(mh, mix(mix(i)+part))
		}
		return mh
	}
	if isMissing(dir) {
		db, err := openBenchPlain(dir, newCountingFS(), lookupsMemory)
		storetest.Must(b, err)
		for i := uint64(0); i < n; {
			batch := db.db.NewBatch()
			for ; i < n && batch.Len() < postingBatchBytes; i++ {
				id := binary.BigEndian.AppendUint64(nil, mix(i)%100_000)
				storetest.Must(b, batch.Set(append([]byte{prefixPosting}, key(i)...), id, nil))
			}
			storetest.Must(b, errors.Join(batch.Commit(pebble.NoSync), batch.Close()))
		}
		storetest.Must(b, errors.Join(db.flush(b.Context()), db.compact(b.Context()), db.close()))
	}
	// Reopen the database, so that the memtables from filling it no longer take memory from the block cache.
	db, err := openBenchPlain(dir, newCountingFS(), lookupsMemory)
	storetest.Must(b, err)
	defer func() { storetest.Must(b, db.close()) }()
	lookUp(b, dir, n, func(i uint64) ([]uint64, error) { return lookupPostings(db.db, key(i)) })
}

// lookUp measures find, which must return one ID for each number below n and none for other numbers.
func lookUp(b *testing.B, dir string, n uint64, find func(i uint64) ([]uint64, error)) {
	size, err := dirBytes(dir)
	if err == nil && os.Getenv("LOAD_COLD") == "" {
		_, err = warm(dir)
	}
	storetest.Must(b, err)
	b.Logf("%d multihashes in %d bytes", n, size)
	io := func(name string) float64 { return float64(procNumber("/proc/self/io", name)) }
	for _, kind := range findKinds {
		b.Run(kind.name, func(b *testing.B) {
			took := make([]time.Duration, b.N)
			var cpu, reads, bytes float64
			for range 2 { // the first round fills the caches
				cpu, reads, bytes = cpuSeconds(), io("syscr"), io("read_bytes")
				b.ResetTimer()
				for j := range took {
					i, start := rand.Uint64N(n)+kind.add, time.Now()
					ids, err := find(i)
					if took[j] = time.Since(start); err != nil || (len(ids) == 1) != kind.want {
						b.Fatalf("%d: %v, %v", i, ids, err)
					}
				}
			}
			b.StopTimer()
			b.ReportMetric((cpuSeconds()-cpu)*1e6/float64(b.N), "cpu-us/find")
			b.ReportMetric((io("syscr")-reads)/float64(b.N), "reads/find")
			b.ReportMetric((io("read_bytes")-bytes)/float64(b.N), "disk-bytes/find")
			slices.Sort(took)
			b.ReportMetric(took[b.N/2].Seconds()*1e6, "p50-us")
			b.ReportMetric(took[b.N*99/100].Seconds()*1e6, "p99-us")
		})
	}
}
