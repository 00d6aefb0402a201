package postings

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/race"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// findPlainly is the reference implementation of a lookup. It lets Pebble merge the bucket, and decodes the complete bucket and all
// pages of the region. It ignores memtables.
func (x *Index) findPlainly(t testing.TB, h Hash, limit int) (ids []uint64) {
	t.Helper()
	r := x.meta.Load().regions[h.region()]
	value, closer, err := x.db.Get(bucketKey(nil, &h, r.width))
	if err == nil {
		var ps []posting
		if ps, _, err = decode(nil, value, HashBits-r.width, nil); err != nil {
			t.Fatal(err)
		}
		for _, p := range ps {
			if p.suffix == suffixOf(&h, r.width) {
				ids = append(ids, p.id)
			}
		}
		err = closer.Close()
	}
	if err != nil && !errors.Is(err, pebble.ErrNotFound) {
		t.Fatal(err)
	}
	for n := 0; r.pages != nil && n < len(r.pages.starts); n++ {
		for rest, err := r.pages.read(new(page), n); len(rest) > 0; {
			var at run
			var ps []posting
			if err == nil {
				at, rest, err = nextRun(rest)
			}
			if err == nil {
				ps, _, err = decode(nil, at.bucket, at.width, nil)
			}
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range ps {
				if uint16(at.start>>16) == h.top() && uint64(at.start)<<48+p.suffix == h.low() {
					ids = append(ids, p.id)
				}
			}
		}
	}
	return merge(slices.DeleteFunc(ids, func(id uint64) bool { return !x.cfg.Alive(id) }), 0, limit)
}

// TestLookupsMatchPlainReads compares lookups with findPlainly in random multi-level states. These include hashes in many records,
// dead records, empty operands, splits and fully compacted values.
func TestLookupsMatchPlainReads(t *testing.T) {
	slowtest.Mark(t)
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	var dead sync.Map
	const hashes, records = 3000, 300
	x := openTest(t, Config{FS: vfs.NewMem(), Dir: "data", MemoryBytes: 1, fill: 1,
		Alive: func(id uint64) bool { _, is := dead.Load(id); return !is }})
	pos := uint64(0)
	for range soak(12) {
		for range rng.IntN(40) {
			pos++
			first := rng.Uint64N(hashes)
			id := rng.Uint64N(records)
			if !x.cfg.Alive(id) {
				continue
			}
			put(t, x, pos, id, testHashes(first, rng.Uint64N(min(hashes-first, 200)+1))...)
			if rng.IntN(3) == 0 {
				put(t, x, pos, id, testHash(7)) // this hash is in very many records
			}
		}
		flush(t, x)
		switch rng.IntN(6) {
		case 0:
			if err := x.Compact(t.Context()); err != nil {
				t.Fatal(err)
			}
		case 1:
			if _, err := x.Reclaim(t.Context(), 0.01); err != nil {
				t.Fatal(err)
			}
		case 2:
			dead.Store(rng.Uint64N(records), true)
		}
		var asked []Hash
		limit := rng.IntN(3) * rng.IntN(20)
		for range 300 {
			asked = append(asked, testHash(rng.Uint64N(hashes+hashes/10)))
		}
		asked = append(asked, testHash(7), testHash(7))
		all, err := x.FindBatch(asked, limit)
		if err != nil {
			t.Fatal(err)
		}
		for i, h := range asked {
			want := x.findPlainly(t, h, limit)
			got, err := x.AppendFind(nil, h, limit)
			if err != nil || !slices.Equal(got, want) || !slices.Equal(all[i], want) {
				t.Fatalf("%x: %d and in a batch %d, %v, want %d", h, got, all[i], err, want)
			}
		}
	}
}

// TestLookupsWriteNothing checks the Pebble batches to which lookups add their queries (see query.go). These batches are pooled, so
// they must stay small. They must never be applied to the database.
func TestLookupsWriteNothing(t *testing.T) {
	x := openTest(t, memConfig())
	fill(t, x, 50)
	before := x.db.Metrics()
	hs := testHashes(0, 1000)
	for i := range uint64(3000) {
		if _, err := x.Find(testHash(i)); err != nil {
			t.Fatal(err)
		}
	}
	for range 30 {
		if _, err := x.FindBatch(hs, 0); err != nil {
			t.Fatal(err)
		}
	}
	r := x.getReader()
	if !r.batch.Empty() || cap(r.batch.Repr()) > 1<<20 {
		t.Errorf("a batch between lookups has %d bytes of %d", r.batch.Len(), cap(r.batch.Repr()))
	}
	x.putReader(r)
	after := x.db.Metrics()
	if before.MemTable.Size != after.MemTable.Size || before.WAL.BytesWritten != after.WAL.BytesWritten ||
		before.Ingest.Count != after.Ingest.Count || before.Flush.Count != after.Flush.Count {
		t.Errorf("before\n%v\nafter\n%v", before, after)
	}
}

// TestLookupsDuringPageCompaction checks that single and batch lookups find postings while these move from buckets to pages.
func TestLookupsDuringPageCompaction(t *testing.T) {
	x := openTest(t, memConfig())
	const records = 30
	fill(t, x, records)
	var stop atomic.Bool
	var readers sync.WaitGroup
	for r := range 3 {
		readers.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(r), 1))
			for !stop.Load() && !t.Failed() {
				i := rng.Uint64N(records * 100)
				if got, err := x.Find(testHash(i)); err != nil || !slices.Equal(got, []uint64{i / 100}) {
					t.Errorf("%d: %v, %v", i, got, err)
				}
				all, err := x.FindBatch(testHashes(i, 20), 0)
				for k, got := range all {
					if n := i + uint64(k); n < records*100 && !slices.Equal(got, []uint64{n / 100}) {
						t.Errorf("batch: %d: %v", n, got)
					}
				}
				if err != nil {
					t.Error(err)
				}
			}
		})
	}
	for round := range uint64(soak(100)) {
		if round%3 > 0 { // write existing postings again
			put(t, x, records+round, round%records, testHashes(round%records*100, 100)...)
			flush(t, x)
		}
		if err := x.Compact(t.Context()); err != nil {
			t.Error(err)
		}
	}
	stop.Store(true)
	readers.Wait()
}

func TestQueryIsNotABucket(t *testing.T) {
	m := newMerger(allAlive)
	key := bucketKey(nil, &Hash{1}, 22)
	var e encoder
	bucket := e.encode(nil, []posting{{5, 6}}, 58)
	query := appendQuery(nil, 0, 5)
	old := slices.Clone(query)
	old[1]++ // alters the query's per-process token, so that it seems to come from another process
	for name, b := range map[string][]byte{"of another process": old, "cut": query[:len(query)-1], "short": {0}} {
		if _, err := m.Merge(key, b); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for name, ops := range map[string][2][]byte{
		"under a bucket": {bucket, query}, "under a query": {query, query},
	} {
		v, err := m.Merge(key, ops[0])
		if err != nil {
			t.Fatal(err)
		}
		if err := v.MergeOlder(ops[1]); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
	}
	v, err := m.Merge(key, query)
	if err != nil {
		t.Fatal(err)
	}
	if err := v.MergeNewer(bucket); !errors.Is(err, ErrCorrupt) {
		t.Errorf("under something newer: %v", err)
	}
	rng := rand.New(rand.NewPCG(1, 1))
	for range 1000 {
		b := e.encode(nil, randomPostings(rng, 1+rng.IntN(300), 58, 50, 0.3), 58)
		if isQuery(b) {
			t.Fatalf("a bucket looks like a query: %x", b)
		}
	}
}

// TestQueryInTableIsCorruption writes a query, a merge operand that should exist only in memory during a lookup, to a table. Lookups
// must report it as corruption, regardless of which process wrote it.
func TestQueryInTableIsCorruption(t *testing.T) {
	own := appendQuery(nil, 0, 5)
	foreign := slices.Clone(own)
	foreign[1]++ // alters the query's per-process token, so that it seems to come from another process
	for name, query := range map[string][]byte{"of this process": own, "of another process": foreign} {
		t.Run(name, func(t *testing.T) {
			cfg := memConfig()
			// If the query has this process's token, disable the automatic salvage. It would execute the query and replace it between
			// the two lookups below.
			cfg.LeaveDamage = slices.Equal(query, own)
			x := openTest(t, cfg)
			fill(t, x, 3)
			h := testHash(5)
			b := x.newTables()
			w, err := b.writer()
			if err != nil {
				t.Fatal(err)
			}
			if err := w.Merge(bucketKey(nil, &h, minWidth), query); err != nil {
				t.Fatal(err)
			}
			if err := x.ingest(b, x.meta.Load()); err != nil {
				t.Fatal(err)
			}
			if _, err := x.Find(h); !errors.Is(err, ErrCorrupt) {
				t.Errorf("find: %v", err)
			}
			if _, err := x.FindBatch([]Hash{h}, 0); !errors.Is(err, ErrCorrupt) {
				t.Errorf("batch: %v", err)
			}
		})
	}
}

func TestFindAllocatesLittle(t *testing.T) {
	if race.Enabled {
		t.Skip("pools are not what they are under the race detector")
	}
	cfg := memConfig()
	cfg.MemoryBytes = 64 << 20 // large enough to cache all blocks, because reading a block from disk allocates
	x := openTest(t, cfg)
	fill(t, x, 100)
	if err := x.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	ids := make([]uint64, 0, 8)
	for _, h := range []Hash{testHash(5), testHash(1 << 40)} {
		n := math.Inf(1)
		for range 5 { // take the minimum, because background allocations also count
			n = min(n, testing.AllocsPerRun(500, func() {
				var err error
				if ids, err = x.AppendFind(ids[:0], h, 0); err != nil {
					t.Fatal(err)
				}
			}))
		}
		// All allocations are Pebble's: two for the batch, and one for each level.
		if n > 3 {
			t.Errorf("%v allocations a lookup", n)
		}
	}
}
