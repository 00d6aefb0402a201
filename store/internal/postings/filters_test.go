package postings

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// TestLookupsSkipUnrelatedPostings follows an index through growth, a restart and a compaction. At each step, every posting must be
// found. The filters must answer most lookups of absent hashes without a search of the memtable or the buckets.
func TestLookupsSkipUnrelatedPostings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batch, absent = 4000, 1000
		cfg := Config{FS: vfs.NewMem(), Dir: "data", MemoryBytes: 2 << 20, Processors: 64}
		x := openTest(t, cfg)
		batches := uint64(0)
		add := func(n int) {
			for range n {
				put(t, x, batches+1, batches, testHashes(batches*batch, batch)...)
				batches++
			}
		}
		findAll := func() {
			t.Helper()
			for id := range batches {
				hs := testHashes(id*batch, batch/100)
				answers, err := x.FindBatch(hs, 0)
				if err != nil {
					t.Fatal(err)
				}
				for i, h := range hs {
					wantIDs(t, x, h, id)
					if !slices.Equal(answers[i], []uint64{id}) {
						t.Fatalf("%x in a batch: got %d, want %d", h, answers[i], id)
					}
				}
			}
		}
		blockReads := func() int64 {
			cache := x.db.Metrics().BlockCache
			return cache.Hits + cache.Misses
		}
		check := func(step string) {
			t.Helper()
			findAll() // uses the existing filters, and triggers the building of missing ones
			time.Sleep(time.Second)
			findAll() // uses the newly built filters too
			before, searches := blockReads(), 0
			for _, h := range testHashes(1<<40, absent) {
				wantIDs(t, x, h)
				if m := x.view.Load().active; m.partitionEntries(&h) >= minFilterEntries && x.mayBeInMemtable(m, &h) {
					searches++
				}
			}
			if reads := blockReads() - before; reads > absent/3 || searches > absent/10 {
				t.Errorf("%s: %d misses read %d blocks and searched the memtable %d times", step, absent, reads, searches)
			}
		}
		add(6)
		check("in the memtable")
		add(2)
		check("added to the memtable")
		flush(t, x)
		check("in buckets")
		add(1)
		flush(t, x)
		check("added to the buckets")
		add(22)
		check("after the filters were outgrown")
		flush(t, x)
		if err := x.Close(); err != nil {
			t.Fatal(err)
		}
		x = openTest(t, cfg)
		check("after a restart")
		if err := x.Compact(t.Context()); err != nil {
			t.Fatal(err)
		}
		add(1)
		flush(t, x)
		for region, r := range x.meta.Load().regions {
			if x.needsFilter(&r) {
				t.Fatalf("a flush during lookups left region %d without a filter", region)
			}
		}
		check("in pages and buckets")
	})
}

// A filter on the memtable slows down every Put, so the index must not build one for just a few lookups.
func TestRareLookupsLeaveTheMemtableUnfiltered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := openTest(t, Config{FS: vfs.NewMem(), Dir: "data", MemoryBytes: 2 << 20, Processors: 64})
		put(t, x, 1, 1, testHashes(0, 30_000)...)
		for _, h := range testHashes(0, 100) {
			wantIDs(t, x, h, 1)
		}
		time.Sleep(time.Second)
		if x.view.Load().active.filter.Load() != nil {
			t.Error("the memtable has a filter after 100 lookups of its 30,000 entries, want none")
		}
	})
}
