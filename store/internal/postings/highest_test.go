package postings

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
)

// countRecent returns the number of postings whose IDs are at least minID.
func countRecent(t *testing.T, x *Index, minID uint64) int {
	t.Helper()
	var found []Posting
	for at, more := (Hash{}), true; more; more = at != (Hash{}) {
		var err error
		if found, at, err = x.AppendRecent(found, at, scanEntries, minID, allAlive); err != nil {
			t.Fatal(err)
		}
	}
	return len(found)
}

func TestScanForRecentIDsSkipsSettledContent(t *testing.T) {
	const settled, recent = 10_000, 100
	var read atomic.Int64
	cfg := memConfig()
	cfg.Alive = func(uint64) bool {
		read.Add(1)
		return true
	}
	x := openTest(t, cfg)
	put(t, x, 1, 1, testHashes(0, settled)...)
	if err := errors.Join(x.Flush(t.Context()), x.Compact(t.Context()), x.Close()); err != nil {
		t.Fatal(err)
	}
	x = openTest(t, cfg)
	put(t, x, 2, 2, testHashes(settled, recent)...)
	flush(t, x)

	read.Store(0)
	if got := countRecent(t, x, 2); got != recent || read.Load() > 4*recent {
		t.Errorf("found %d postings by reading %d, want %d by reading at most %d", got, read.Load(), recent, 4*recent)
	}
	if got := countRecent(t, x, 1); got != settled+recent {
		t.Errorf("found %d postings of both records, want %d", got, settled+recent)
	}
	if err := x.Compact(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := countRecent(t, x, 2); got != recent {
		t.Errorf("found %d postings after a rewrite, want %d", got, recent)
	}
}

// An older binary leaves the row of the highest IDs unchanged when it rewrites a page file.
func TestScanForRecentIDsReadsPagesOfAnOlderBinary(t *testing.T) {
	const count = 100
	cfg := memConfig()
	x := openTest(t, cfg)
	var outdated []byte
	for id := uint64(1); id <= 2; id++ {
		outdated = x.meta.Load().encodeHighestIDs()
		put(t, x, id, id, testHashes(id*count, count)...)
		if err := errors.Join(x.Flush(t.Context()), x.Compact(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(x.db.Set(highestIDsKey, outdated, pebble.NoSync), x.db.Flush(), x.Close()); err != nil {
		t.Fatal(err)
	}
	if got := countRecent(t, openTest(t, cfg), 2); got != count {
		t.Errorf("found %d postings, want %d", got, count)
	}
}
