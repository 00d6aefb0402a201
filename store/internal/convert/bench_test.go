package convert_test

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/convert"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func benchPublisher(n int) peer.ID { return peer.ID(fmt.Sprintf("%038d", n)) }

// writeOldStore writes a compacted old store with b.N postings, in records of the given size. It returns the number of those.
func writeOldStore(b *testing.B, cfg engine.Config, publishers int, size uint64) (items int) {
	w := &world{t: b}
	w.openOld(cfg)
	for i := range publishers {
		w.newChain(benchPublisher(i), benchPublisher(i))
	}
	for first := uint64(0); first < uint64(b.N); first += size {
		c := w.chains[items%publishers]
		a := c.publish(facts.Addition, string(storetest.MH(first|1<<62)))
		a.mhs, c.ads = storetest.MHs(first, min(size, uint64(b.N)-first)), []*ad{a}
		c.scan(a)
		c.apply(a)
		items++
	}
	w.must(records.On(w.s).Compact(b.Context()), w.s.EmptyLog(b.Context()), w.s.Close())
	return items
}

// BenchmarkConvert converts a store on disk in which each of b.N advertisements has its own record, with one multihash. It reports the
// sizes of the directory in bytes for each advertisement. Run it with -benchtime 1000000x.
func BenchmarkConvert(b *testing.B) {
	cfg := engine.Config{Dir: b.TempDir(), ReserveBytes: -1}
	writeOldStore(b, cfg, 100, 1)
	runtime.GC()

	before := directoryBytes(cfg.Dir)
	var peak int64
	var heap uint64
	var sampler sync.WaitGroup
	done := make(chan struct{})
	sampler.Go(func() {
		for ticks := time.Tick(20 * time.Millisecond); ; {
			var stats runtime.MemStats
			runtime.ReadMemStats(&stats)
			peak, heap = max(peak, directoryBytes(cfg.Dir)), max(heap, stats.HeapAlloc)
			select {
			case <-ticks:
			case <-done:
				return
			}
		}
	})
	b.ResetTimer()
	s, _ := storetest.OpenReader(b, cfg)
	b.StopTimer()
	close(done)
	sampler.Wait()
	after := directoryBytes(cfg.Dir)
	storetest.Must(b, records.On(s).Compact(b.Context()), s.Close())
	for unit, bytes := range map[string]int64{"before": before, "peak": peak, "after": after, "compacted": directoryBytes(cfg.Dir)} {
		b.ReportMetric(float64(bytes)/float64(b.N), "B-"+unit+"/op")
	}
	b.ReportMetric(float64(heap>>20), "heap-MiB")
}

func directoryBytes(dir string) (bytes int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error { // files may disappear in the meantime
		if err != nil {
			return nil
		}
		if info, err := entry.Info(); err == nil {
			bytes += info.Size()
		}
		return nil
	})
	return bytes
}

// BenchmarkScan computes the digests of a store on disk that has b.N postings, in records of the given size, and then names its items. It
// reports the time of the scan for each posting, and that of the naming for each item. Run it with -benchtime 5000000x.
func BenchmarkScan(b *testing.B) {
	for _, size := range []uint64{100, 10_000} {
		b.Run(fmt.Sprint(size), func(b *testing.B) {
			cfg := engine.Config{Dir: b.TempDir(), ReserveBytes: -1, PoolMember: true}
			items := writeOldStore(b, cfg, 1, size)
			_, reader := storetest.OpenReader(b, cfg)
			member := convert.NewStore(reader.Logs)

			b.ResetTimer()
			storetest.Must(b, member.Scan(b.Context()))
			b.StopTimer()
			start := time.Now()
			storetest.Must(b, convert.Name(b.Context(), benchPublisher(0), []convert.Member{member}))
			b.ReportMetric(float64(time.Since(start).Nanoseconds())/float64(items), "naming-ns/item")
		})
	}
}
