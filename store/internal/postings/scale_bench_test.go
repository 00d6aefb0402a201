package postings

import (
	"context"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// This file models indexes that are far larger than the machine. Run it with "make scale".

const (
	// slicePostings is the least number of postings in a dense slice.
	slicePostings = 4_000_000
	// postingsPerRecord is the ratio of the production mix.
	postingsPerRecord = 1750
)

// denseSlice is an index in which a few 16-bit prefixes are as full as those of a much larger index.
type denseSlice struct {
	*Index
	b                  *testing.B
	prefixes, postings int
	records            uint64
}

func openForSlice(b *testing.B) *Index {
	return openTest(b, Config{FS: vfs.NewMem(), Dir: "data", MemoryBytes: 3 << 30, fill: 1 << 40})
}

// newDenseSlice returns a slice of an index with the given number of postings, which are all in pages.
func newDenseSlice(b *testing.B, modeled float64) *denseSlice {
	perPrefix := int(modeled / (1 << 16))
	s := &denseSlice{Index: openForSlice(b), b: b, prefixes: slicePostings/perPrefix + 1, records: uint64(modeled / postingsPerRecord)}
	s.postings = s.prefixes * perPrefix
	s.add(s.postings, 1, s.records)
	s.must(s.Compact(b.Context()))
	return s
}

func (s *denseSlice) must(err error) {
	s.b.Helper()
	if err != nil {
		s.b.Fatal(err)
	}
}

// add flushes random postings of the records that start at firstID.
func (s *denseSlice) add(count int, firstID, records uint64) {
	random := rand.New(rand.NewPCG(firstID, 1))
	for count > 0 {
		ps := make([]Posting, min(count, 1<<16))
		for i := range ps {
			ps[i] = Posting{hashOf(uint16(random.IntN(s.prefixes)), random.Uint64()), firstID + random.Uint64N(records)}
		}
		_, err := s.Load(ps)
		s.must(err)
		count -= len(ps)
	}
	s.must(s.Flush(s.b.Context()))
}

// scan passes the postings from minID on to use.
func (s *denseSlice) scan(minID uint64, use func([]Posting)) {
	var ps []Posting
	for at := (Hash{}); int(at.top()) < s.prefixes; {
		var err error
		ps, at, err = s.AppendRecent(ps[:0], at, 1<<16, minID, allAlive)
		s.must(err)
		use(ps)
	}
}

// report runs an operation, and reports its time for each settled posting.
func (s *denseSlice) report(name string, operation func()) {
	began := time.Now()
	operation()
	s.b.ReportMetric(float64(time.Since(began))/float64(s.postings), name+"-ns/posting")
}

// reportStop reports how long a rewrite continues after its cancellation.
func (s *denseSlice) reportStop() {
	deadline := time.Now().Add(50 * time.Millisecond)
	ctx, cancel := context.WithDeadline(s.b.Context(), deadline)
	defer cancel()
	if _, err := s.Reclaim(ctx, 0); !errors.Is(err, context.DeadlineExceeded) {
		s.b.Fatalf("got %v, want an interrupted rewrite", err)
	}
	s.b.ReportMetric(time.Since(deadline).Seconds()*1000, "stop-ms")
}

// BenchmarkDenseSlice measures the operations that read a whole index. Run it with -cpu 1 -benchtime 1x, so that the times are CPU times.
func BenchmarkDenseSlice(b *testing.B) {
	for _, modeled := range []float64{3e10, 3e11, 1e12} {
		b.Run(fmt.Sprintf("%.0e", modeled), func(b *testing.B) {
			s, target := newDenseSlice(b, modeled), openForSlice(b)
			b.ReportMetric(float64(s.meta.Load().regions[0].pages.bytes)/float64(s.postings), "bytes/posting")
			s.report("scan", func() { s.scan(0, func([]Posting) {}) })
			s.report("copy", func() {
				s.scan(0, func(ps []Posting) {
					_, err := target.Load(ps)
					s.must(err)
				})
				s.must(errors.Join(target.Flush(b.Context()), target.Compact(b.Context())))
			})
			// On average, the buckets are half as full as an idle index allows.
			s.add(s.postings/quietShare/2, s.records+1, s.records/quietShare/2)
			s.report("repair", func() { s.scan(s.records+s.records/quietShare/2, func([]Posting) {}) })
			s.report("rewrite", func() { s.must(s.Compact(b.Context())) })
			s.reportStop()
		})
	}
}

var sparseDir = flag.String("sparse", "", "the `directory` of an empty, closed index, which BenchmarkOpenSparsePages uses and keeps")

// BenchmarkOpenSparsePages gives an index 3 TB of sparse page files, and measures the time to load their page index. Each lookup in the
// result reads one valid, empty page.
func BenchmarkOpenSparsePages(b *testing.B) {
	if *sparseDir == "" {
		b.Skip("it needs the flag -sparse")
	}
	x := &Index{cfg: Config{Dir: *sparseDir}.withDefaults(), pace: newPacer(1)}
	x.metrics = newMetrics(x)
	x.opts = x.pebbleOptions()
	var err error
	if x.db, err = pebble.Open(x.dbDir(), x.opts); err != nil {
		b.Fatal(err)
	}
	defer x.db.Close()
	m, err := readMeta(x.db)
	if err != nil || m == nil || len(m.files()) > 0 {
		b.Fatalf("want an index without pages in %s; the error is %v", *sparseDir, err)
	}
	// All pages seem to start at the zero hash, so a lookup of that hash would read them all. The first region therefore gets none.
	for region := 1; region < regions; region++ {
		p := &pageFile{name: pagesName(uint64(region)), number: uint64(region)}
		if err := writeSparsePages(filepath.Join(x.dbDir(), p.name), 3_000_000_000_000/(regions-1)/pageBytes); err != nil {
			b.Fatal(err)
		}
		m.regions[region].pages = p
	}
	if err := x.ingest(x.newTables(), m); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		for _, listed := range m.files() {
			p := &pageFile{name: listed.name}
			if err := errors.Join(p.readStarts(x.cfg.FS, x.dbDir()), p.close()); err != nil {
				b.Fatal(err)
			}
		}
	}
}

// writeSparsePages writes a page file of zeros, in which only the last page and the page index have valid checksums.
func writeSparsePages(path string, pages int64) error {
	checksumOfZeros := func(n int64) []byte {
		return binary.BigEndian.AppendUint32(nil, crc32.Checksum(make([]byte, n), castagnoli))
	}
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	_, pageErr := f.WriteAt(checksumOfZeros(pageBytes-sumBytes), (pages-1)*pageBytes)
	_, indexErr := f.WriteAt(checksumOfZeros(4*pages), pages*(pageBytes+4))
	return errors.Join(pageErr, indexErr, f.Close())
}
