package rowcache

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
)

func openDB(t *testing.T) *engine.DB {
	t.Helper()
	db, err := pebble.Open("", &pebble.Options{FS: vfs.NewMem(), DisableWAL: true})
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	e := new(engine.DB)
	e.Rows = db
	return e
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func get(t *testing.T, r engine.Reader, key []byte) (value []byte, ok bool) {
	t.Helper()
	value, ok, err := engine.GetRow(r, key, func(v []byte) ([]byte, error) { return bytes.Clone(v), nil })
	must(t, err)
	return value, ok
}

// TestReadsMatchPebble runs random transactions, and rolls some of them back. Reads through the cache must match reads from Pebble. The
// caches are small, so their buffers wrap around often.
func TestReadsMatchPebble(t *testing.T) {
	t.Parallel()
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	randomKey := func() []byte {
		kinds := []byte{rows.PrefixScan, rows.PrefixLedger, rows.PrefixPending}
		return []byte{kinds[rng.IntN(len(kinds))], byte(rng.IntN(16))}
	}
	lengths := []int{0, 8, 8, 8, 100, 700, maxEntryBytes}
	for _, size := range []int64{0, 5000, 1 << 16} {
		db, cache := openDB(t), New(size)
		for range 500 {
			b := cache.Wrap(db.NewBatch())
			for range rng.IntN(20) {
				key := randomKey()
				switch op := rng.IntN(100); {
				case op == 0:
					must(t, b.DeleteRange(key, []byte{key[0] + byte(rng.IntN(16)), 16}, nil))
				case op < 10:
					must(t, b.Delete(key, nil))
				case op < 40:
					must(t, b.Set(key, bytes.Repeat([]byte{byte(rng.Uint32())}, lengths[rng.IntN(len(lengths))]), nil))
				default:
					got, found := get(t, b, key)
					want, exists := get(t, b.Batch, key)
					if found != exists || !bytes.Equal(got, want) {
						t.Fatalf("row %q: got %x, %v; want %x, %v", key, got, found, want, exists)
					}
				}
			}
			if rng.IntN(10) == 0 {
				b.Rollback()
			} else {
				b.CatchUp()
				must(t, b.Commit(pebble.NoSync))
			}
			must(t, b.Close())
		}
	}
}

// TestKnownRowsAreNotReadAgain checks that a cached row, or a cached absence of a row, is not read from Pebble again. To detect such a
// read, it changes the row directly in Pebble.
func TestKnownRowsAreNotReadAgain(t *testing.T) {
	t.Parallel()
	for _, exists := range []bool{true, false} {
		db, cache := openDB(t), New(1<<16)
		key := []byte{rows.PrefixLedger, 1}
		b := cache.Wrap(db.NewBatch())
		if exists {
			must(t, b.Set(key, []byte("first"), nil))
		} else {
			get(t, b, key)
		}
		b.CatchUp()
		must(t, errors.Join(b.Commit(pebble.NoSync), b.Close(), db.Rows.Set(key, []byte("second"), pebble.NoSync)))

		b = cache.Wrap(db.NewBatch())
		if got, found := get(t, b, key); found != exists || string(got) == "second" {
			t.Errorf("got %q, %v; want the cached state, in which the row exists: %v", got, found, exists)
		}
		must(t, b.Close())
	}
}
