package postings

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// fill writes the given number of records with 100 hashes each, and flushes them.
func fill(t testing.TB, x *Index, records uint64) {
	t.Helper()
	for id := range records {
		put(t, x, id+1, id, testHashes(id*100, 100)...)
	}
	flush(t, x)
}

func TestStatsAreAccurate(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	x := openTest(t, memConfig())
	const records = 600
	fill(t, x, records)
	put(t, x, records+1, records, testHashes(0, 15_000)...) // adds hashes that are already in the index to one more record
	flush(t, x)
	put(t, x, records+2, 1, testHash(1))
	s, err := x.Stats(1000)
	if err != nil {
		t.Fatal(err)
	}
	if s.Entries != 75_000 || s.InMemory != 1 || s.Flushed != records+1 || s.MinWidth != minWidth || s.Bytes == 0 {
		t.Errorf("%+v", s)
	}
	near := func(name string, got uint64, want float64) {
		if math.Abs(float64(got)-want) > 6*s.Error*want {
			t.Errorf("%s: %d, want %.0f within %.1f %%", name, got, want, 600*s.Error)
		}
	}
	near("living", s.Living, 75_000)
	near("hashes", s.Hashes, 60_000)
}

func TestReclaimGivesSpaceBack(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	cfg := memConfig()
	var dead atomic.Bool
	cfg.Alive = func(id uint64) bool { return id%2 == 0 || !dead.Load() }
	x := openTest(t, cfg)
	const records = 4000
	fill(t, x, records)
	if err := x.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := x.tableBytes()
	if n, err := x.Reclaim(t.Context(), 0.1); err != nil || n != 0 {
		t.Fatalf("reclaimed %d of nothing, %v", n, err)
	}
	dead.Store(true)
	n, err := x.Reclaim(t.Context(), 0.1)
	if err != nil || n != records*100/2 {
		t.Fatalf("reclaimed %d, %v", n, err)
	}
	if after := x.tableBytes(); float64(after) > 0.6*float64(before) {
		t.Errorf("%d bytes, before %d", after, before)
	}
	for id := range uint64(records) {
		if id%2 == 0 {
			wantIDs(t, x, testHash(id*100), id)
		} else {
			wantIDs(t, x, testHash(id*100))
		}
	}
	if s, err := x.Stats(0); err != nil || s.Entries != records*100/2 {
		t.Errorf("%+v, %v", s, err)
	}
}

// TestReclaimOfUncompactedEntries checks that Reclaim deletes the entries of removed records even if they were flushed but never compacted.
func TestReclaimOfUncompactedEntries(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	cfg := memConfig()
	cfg.MemoryBytes = 64 << 20
	var dead atomic.Bool
	cfg.Alive = func(id uint64) bool { return id%2 == 0 || !dead.Load() }
	x := openTest(t, cfg)
	const records = 2000
	fill(t, x, records)
	before := x.tableBytes()
	dead.Store(true)
	n, err := x.Reclaim(t.Context(), 0.1)
	if err != nil || n != records*100/2 {
		t.Fatalf("reclaimed %d, %v", n, err)
	}
	if after := x.tableBytes(); float64(after) > 0.7*float64(before) {
		t.Errorf("%d bytes, before %d", after, before)
	}
}

// TestStatsReportTheirErrorBound checks that the reported error of an estimate behaves like a standard error.
func TestStatsReportTheirErrorBound(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	x := openTest(t, memConfig())
	fill(t, x, 600)
	within := 0
	rounds := soak(50)
	for range rounds {
		s, err := x.Stats(300)
		if err != nil {
			t.Fatal(err)
		}
		if s.Error <= 0 || s.Error > 0.2 {
			t.Fatalf("error %v", s.Error)
		}
		if math.Abs(float64(s.Living)-60_000) < s.Error*60_000 {
			within++
		}
	}
	// For a normal distribution, 68% of the estimates are within one standard error.
	if within < rounds/2 {
		t.Errorf("%d of %d estimates within a standard error", within, rounds)
	}
}

func TestCheckpointIsAnIndex(t *testing.T) {
	cfg := memConfig()
	x := openTest(t, cfg)
	fill(t, x, 50)
	put(t, x, 51, 99, testHash(1))
	if err := x.Checkpoint("copy"); err != nil {
		t.Fatal(err)
	}
	cfg.Dir = "copy"
	y := openTest(t, cfg)
	if y.Flushed() != 50 {
		t.Errorf("flushed %d, want 50", y.Flushed())
	}
	wantIDs(t, y, testHash(1), 0)
	wantIDs(t, x, testHash(1), 0, 99)
}

func TestCheckNamesDamage(t *testing.T) {
	slowtest.Mark(t)
	cfg := memConfig()
	cfg.LeaveDamage = true
	x := openTest(t, cfg)
	fill(t, x, 300)
	h := Hash{7, 7}
	count := func() (n int) {
		err := x.Check(t.Context(), func(d Damage) error {
			if !errors.Is(d.Err, ErrCorrupt) || !isIn(h, []Damage{d}) {
				t.Errorf("%+v", d)
			}
			n++
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if n := count(); n != 0 {
		t.Fatalf("%d damaged in a sound index", n)
	}
	// Write a malformed bucket.
	tables := x.newTables()
	w, err := tables.writer()
	if err != nil {
		t.Fatal(err)
	}
	if err := w.Set(bucketKey(nil, &h, minWidth), []byte{0xff}); err != nil {
		t.Fatal(err)
	}
	if err := x.ingest(tables, x.meta.Load()); err != nil {
		t.Fatal(err)
	}
	if n := count(); n != 1 {
		t.Errorf("%d damaged, want 1", n)
	}
	if _, err := x.Find(h); !errors.Is(err, ErrCorrupt) {
		t.Errorf("find in a damaged bucket: %v", err)
	}
	wantIDs(t, x, testHash(5), 0)
}

// tableBytes returns the total size of the live tables and page files.
func (x *Index) tableBytes() (n int64) {
	for _, l := range x.db.Metrics().Levels {
		n += int64(l.TablesSize)
	}
	for _, p := range x.meta.Load().files() {
		n += int64(p.bytes)
	}
	return n
}

// TestReclaimIsCompleteAfterACanceledCall first calls Reclaim with a canceled context. The next call must delete all postings of removed
// records. The caller then forgets which IDs were removed, so nothing would delete those postings later.
func TestReclaimIsCompleteAfterACanceledCall(t *testing.T) {
	if testing.Short() {
		t.Skip("much data, and one goroutine")
	}
	cfg := memConfig()
	var dead atomic.Bool
	cfg.Alive = func(id uint64) bool { return id%2 == 0 || !dead.Load() }
	x := openTest(t, cfg)
	const records = 400
	fill(t, x, records)
	if err := x.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	dead.Store(true)
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if _, err := x.Reclaim(stopped, 0); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	if _, err := x.Reclaim(t.Context(), 0); err != nil {
		t.Fatal(err)
	}
	dead.Store(false) // simulates the caller forgetting which IDs were removed
	for id := range uint64(records) {
		if id%2 == 0 {
			wantIDs(t, x, testHash(id*100), id)
		} else {
			wantIDs(t, x, testHash(id*100))
		}
	}
}

// TestCompactReplacesASharedPageFile adds a posting to one of the regions that share a page file. The regions before it must not keep that
// file in use.
func TestCompactReplacesASharedPageFile(t *testing.T) {
	x := openTest(t, memConfig())
	const records = 200
	fill(t, x, records)
	if err := x.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	before := x.tableBytes()
	put(t, x, records+1, records, testHash(records*100))
	flush(t, x)
	if x.meta.Load().regions[0].bucketEntries() > 0 {
		t.Fatal("the new posting is in the first region, want another one")
	}
	if err := x.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	if after := x.tableBytes(); after > before*11/10 {
		t.Errorf("got %d bytes after one more posting, want about %d", after, before)
	}
	wantIDs(t, x, testHash(0), 0)
	wantIDs(t, x, testHash(records*100), records)
}
