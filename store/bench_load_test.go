package store

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// BenchmarkLoad loads LOAD_N (10 million) postings of 100,000 records into an on-disk store with LOAD_MEMORY_MIB (1024) of memory. It
// runs once with postings sorted by hash, and once unsorted. If LOAD_DIR is set, the unsorted store is
// kept there for BenchmarkLookups.
func BenchmarkLoad(b *testing.B) {
	n, memory := benchNumber(b, "LOAD_N", 10_000_000), benchNumber(b, "LOAD_MEMORY_MIB", 1024)
	for _, order := range []string{"sorted", "unsorted"} {
		b.Run(order, func(b *testing.B) {
			for b.Loop() {
				dir := b.TempDir()
				if keep := os.Getenv("LOAD_DIR"); keep != "" && order == "unsorted" {
					dir = filepath.Join(keep, "store")
				}
				benchLoad(b, dir, n, memory<<20, order == "sorted")
			}
		})
	}
}

func benchNumber(b *testing.B, name string, n uint64) uint64 {
	if text := os.Getenv(name); text != "" {
		var err error
		n, err = strconv.ParseUint(text, 10, 64)
		storetest.Must(b, err)
	}
	return n
}

// loadedPrefix returns the first 64 bits of the i-th hash of an unsorted load.
func loadedPrefix(i uint64) uint64 {
	v := (i + 1) * 0x9e3779b97f4a7c15
	return (v ^ v>>30) * 0xbf58476d1ce4e5b9
}

func benchLoad(b *testing.B, dir string, n, memory uint64, sorted bool) {
	written := ioWrittenBytes()
	s, l := openImport(b, Config{Dir: dir, MemoryBytes: int64(memory)})
	start, cpu := time.Now(), processorTime()
	records := make([]LoadRecord, 100_000)
	for i := range records {
		records[i] = loadRecord(strconv.AppendInt(nil, int64(i), 10), benchMetadata)
	}
	ids, err := l.Add(records)
	storetest.Must(b, err)
	b.ReportMetric(time.Since(start).Seconds(), "add-seconds")
	ps := make([]postings.Posting, 0, 1<<16)
	step, said := (1<<64-1)/n, time.Now()
	for i := range n {
		v := loadedPrefix(i)
		p := postings.Posting{ID: ids[v%uint64(len(ids))]}
		if sorted {
			v, _ = bits.Mul64(v, step)
			v += i * step
		}
		binary.BigEndian.PutUint64(p.Hash[:], v)
		if ps = append(ps, p); len(ps) == cap(ps) || i == n-1 {
			storetest.Must(b, l.Put(ps, binary.BigEndian.AppendUint64(nil, i)))
			ps = ps[:0]
			if time.Since(said) > 10*time.Second {
				said = time.Now()
				fmt.Fprintf(os.Stderr, "%d after %s, %s of processors\n", i, time.Since(start).Round(time.Second), (processorTime() - cpu).Round(time.Second))
			}
		}
	}
	storetest.Must(b, l.Flush())
	b.ReportMetric(float64(n)/time.Since(start).Seconds()/1e6, "Mmh/s")
	b.ReportMetric(float64(processorTime()-cpu)/1e3/float64(n), "cpu-us/mh")
	start = time.Now()
	storetest.Must(b, l.End())
	b.ReportMetric(time.Since(start).Seconds(), "end-seconds")
	b.ReportMetric(float64(processorTime()-cpu)/1e3/float64(n), "cpu-us/mh-ended")
	b.ReportMetric(float64(s.DiskUsage())/float64(n), "bytes/mh")
	b.ReportMetric(float64(ioWrittenBytes()-written)/float64(n), "written-bytes/mh")
	b.ReportMetric(float64(peakBytes()>>20), "peak-MiB")
	counts, err := s.Counts()
	storetest.Must(b, err)
	if counts.Postings != n {
		b.Errorf("counted %d of %d", counts.Postings, n)
	}
	storetest.Must(b, s.Close())
}

func processorTime() time.Duration {
	var u syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
