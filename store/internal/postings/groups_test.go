package postings

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// loadDense flushes postings that all have the prefix 7, as densely as a very large index has them. Some have the same hash.
func loadDense(t *testing.T, x *Index, seed uint64, count int) (ps []Posting) {
	t.Helper()
	random := rand.New(rand.NewPCG(seed, 1))
	for n := range count {
		low := random.Uint64()
		if n%8 == 0 {
			low = 1 << 63
		}
		ps = append(ps, Posting{hashOf(7, low), seed<<24 + uint64(n)})
	}
	_, err := x.Load(slices.Clone(ps))
	if err := errors.Join(err, x.Flush(t.Context())); err != nil {
		t.Fatal(err)
	}
	return ps
}

// openDense opens an index with narrow buckets that it does not rewrite by itself. It calls onPosting for each posting that it reads.
func openDense(t *testing.T, onPosting func()) *Index {
	t.Helper()
	return openTest(t, Config{FS: vfs.NewMem(), Dir: "data", MemoryBytes: 2 << 30, fill: 1 << 40, Alive: func(uint64) bool {
		onPosting()
		return true
	}})
}

func TestScanOfADensePrefixReadsSmallGroupsOnce(t *testing.T) {
	slowtest.Mark(t)
	var read atomic.Int64
	x := openDense(t, func() { read.Add(1) })
	want := loadDense(t, x, 1, 10*groupEntries)
	if err := x.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	want = append(want, loadDense(t, x, 2, 3*groupEntries)...)
	slices.SortFunc(want, func(a, b Posting) int { return cmp.Or(a.Hash.compare(b.Hash), cmp.Compare(a.ID, b.ID)) })

	read.Store(0)
	var got []Posting
	for at := (Hash{}); at.region() == 0; {
		page, next, err := x.AppendFrom(nil, at, 1, allAlive)
		if err != nil || len(page) > 4*groupEntries {
			t.Fatalf("got %d postings from %x and the error %v, want at most %d", len(page), at, err, 4*groupEntries)
		}
		got, at = append(got, page...), next
	}
	if !slices.Equal(got, want) {
		t.Errorf("the %d scanned postings differ from the %d stored ones", len(got), len(want))
	}
	if read.Load() > 2*int64(len(want)) {
		t.Errorf("the scan has read %d postings, want at most twice the %d stored ones", read.Load(), len(want))
	}

	if err := x.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	got, _, err := x.AppendFrom(nil, Hash{}, len(want)+1, allAlive)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("after a rewrite, got %d postings and the error %v, want the %d stored ones", len(got), err, len(want))
	}
}

func TestCancellationEndsARewriteWithinARegion(t *testing.T) {
	const count = 10 * groupEntries
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var armed atomic.Bool
	var read atomic.Int64
	x := openDense(t, func() {
		if armed.Load() {
			read.Add(1)
			cancel()
		}
	})
	loadDense(t, x, 1, count)
	if err := x.Compact(ctx); err != nil {
		t.Fatal(err)
	}
	armed.Store(true)
	if _, err := x.Reclaim(ctx, 0); !errors.Is(err, context.Canceled) || read.Load() > count/2 {
		t.Errorf("got %v after %d of %d postings, want an early cancellation", err, read.Load(), count)
	}
	if got, _, err := x.AppendFrom(nil, Hash{}, count+1, allAlive); err != nil || len(got) != count {
		t.Errorf("got %d postings and the error %v, want %d", len(got), err, count)
	}
}

func TestIdleRewritesAreSpreadOverTime(t *testing.T) {
	const pageEntries = 1 << 30
	due := 0
	for entries := uint64(pageEntries); due < regions; entries += pageEntries / quietShare / 24 {
		before := due
		due = 0
		for region := range regions {
			if (&regionMeta{entries: entries, pageEntries: pageEntries}).isDueWhenIdle(region) {
				due++
			}
		}
		if due-before > regions/8 {
			t.Fatalf("%d regions become due within a 24th of a period, want at most %d", due-before, regions/8)
		}
	}
}

func TestCheckpointPostponesIdleRewrites(t *testing.T) {
	x := openTest(t, Config{Dir: t.TempDir(), MemoryBytes: 16 << 20})
	loadDense(t, x, 1, 1000)
	if err := x.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	loadDense(t, x, 2, 100)
	isDue := func() bool { return x.meta.Load().regions[0].isDueWhenIdle(0) }
	before := isDue()
	if err := x.Checkpoint(filepath.Join(t.TempDir(), "checkpoint")); err != nil {
		t.Fatal(err)
	}
	if !before || isDue() {
		t.Errorf("a rewrite is due: %v before the checkpoint and %v after it, want true and false", before, isDue())
	}
}
