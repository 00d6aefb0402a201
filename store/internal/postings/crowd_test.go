package postings

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/race"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// TestCrowdedHashInHundredThousandRecords adds one hash to very many records, over many flushes and mixed with other hashes. The index
// must use less than a byte per record ID. Neither a lookup with a small limit nor a lookup of a neighbouring hash may read all of
// those IDs.
func TestCrowdedHashInHundredThousandRecords(t *testing.T) {
	slowtest.Mark(t)
	crowd(t, 100_000)
}

func TestCrowdedHashInMillionRecords(t *testing.T) {
	if testing.Short() || race.Enabled {
		t.Skip("takes seconds")
	}
	crowd(t, 1_000_000)
}

func crowd(t *testing.T, records uint64) {
	x := openTest(t, Config{FS: vfs.NewMem(), Dir: "data", MemoryBytes: 16 << 20, fill: 1 << 40})
	crowded := testHash(0)
	// The neighbours share the first 64 bits with the crowded hash, so they are in the same bucket.
	neighbour := func(n uint64) Hash {
		h := crowded
		h[8], h[9] = h[8]+byte(n>>8), h[9]+byte(n)
		return h
	}
	const step = 50
	others := uint64(0)
	for id := range records {
		hs := []Hash{crowded}
		if id%(records/400) == 0 {
			others++
			hs = append(hs, neighbour(others))
		}
		put(t, x, id+1, step*id, hs...)
		if id%(records/30) == 0 {
			flush(t, x)
		}
	}
	flush(t, x)
	check := func(when string) {
		t.Helper()
		got, err := x.Find(crowded)
		if err != nil || uint64(len(got)) != records || !slices.IsSorted(got) || got[records-1] != step*(records-1) {
			t.Fatalf("%s: %d IDs, %v", when, len(got), err)
		}
		for _, limit := range []int{1, 7, 1000} {
			few, err := x.AppendFind(nil, crowded, limit)
			if err != nil || !slices.Equal(few, got[:limit]) {
				t.Errorf("%s: limit %d: %d, %v", when, limit, few, err)
			}
		}
		for n := uint64(1); n <= others; n++ {
			wantIDs(t, x, neighbour(n), step*(records/400)*(n-1))
		}
		wantIDs(t, x, neighbour(others+1))
	}
	check("flushed")
	if err := x.db.Compact(t.Context(), []byte{prefixBucket}, []byte{prefixBucket + 1}, true); err != nil {
		t.Fatal(err)
	}
	check("compacted")

	width := x.meta.Load().regions[crowded.region()].width
	b, closer, err := x.db.Get(bucketKey(nil, &crowded, width))
	if err != nil {
		t.Fatal(err)
	}
	defer closer.Close()
	if bytes := float64(len(b)) / float64(records+others); bytes >= 1 {
		t.Errorf("%.3f bytes an ID", bytes)
	}
	// Erase the middle of the bucket, to show that a lookup with a small limit and lookups of the neighbours do not read it.
	b = slices.Clone(b)
	clear(b[len(b)/4 : len(b)*3/4])
	few := filter{allAlive, 1000}
	if ids, err := find(nil, b, HashBits-width, suffixOf(&crowded, width), &few); err != nil || len(ids) != few.limit || ids[999] != 999*step {
		t.Errorf("%d IDs of a damaged bucket, %v", len(ids), err)
	}
	for _, n := range []uint64{1, others / 2, others} {
		h := neighbour(n)
		if ids, err := find(nil, b, HashBits-width, suffixOf(&h, width), allIDs); err != nil || len(ids) != 1 {
			t.Errorf("neighbour %d in a damaged bucket: %d, %v", n, ids, err)
		}
	}
	if err := x.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	check("settled")
	if bytes := float64(x.meta.Load().files()[0].bytes) / float64(records+others); bytes >= 1.1 {
		t.Errorf("%.3f bytes an ID in pages", bytes)
	}
}
