package postings

import (
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// TestFlushIsTriedAgain checks that a failure to write tables fails only that Flush. After the disk recovers, the next Flush writes
// everything.
func TestFlushIsTriedAgain(t *testing.T) {
	var broken atomic.Bool
	full := errors.New("disk is full")
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if broken.Load() && op.Kind == errorfs.OpCreate {
			return full
		}
		return nil
	}))
	x := openTest(t, Config{FS: fs, Dir: "data", MemoryBytes: 1})
	rng := rand.New(rand.NewPCG(1, 1))
	broken.Store(true)
	put(t, x, 1, 1, testHashes(0, 100)...)
	if err := x.Flush(t.Context()); !errors.Is(err, full) {
		t.Fatalf("flush: %v", err)
	}
	wantIDs(t, x, testHash(rng.Uint64N(100)), 1)
	// Puts succeed until the memtables are full, and then fail.
	pos, err := uint64(2), error(nil)
	for ; err == nil; pos++ {
		err = x.Put(pos, pos, testHashes(pos*1000, 1000))
	}
	if !errors.Is(err, full) {
		t.Fatalf("put: %v", err)
	}
	pos--
	if err := x.Put(pos+1, 5, nil); !errors.Is(err, ErrPosition) {
		t.Errorf("another put after one that failed: %v", err)
	}
	broken.Store(false)
	put(t, x, pos, pos, testHashes(pos*1000, 1000)...)
	flush(t, x)
	if x.Flushed() != pos {
		t.Errorf("flushed %d, want %d", x.Flushed(), pos)
	}
	for p := uint64(2); p <= pos; p++ {
		wantIDs(t, x, testHash(p*1000+rng.Uint64N(1000)), p)
	}
}

// TestPutsContinueDuringFlush calls Flush while earlier flushes are still waiting for a slow disk.
func TestPutsContinueDuringFlush(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := memConfig()
		cfg.BeforeIngest = func(uint64) error {
			time.Sleep(time.Second)
			return nil
		}
		x := openTest(t, cfg)
		var flushes sync.WaitGroup
		start := time.Now()
		for pos := uint64(1); pos <= 4; pos++ {
			put(t, x, pos, pos, testHash(pos))
			flushes.Go(func() {
				if err := x.Flush(t.Context()); err != nil || x.Flushed() < pos {
					t.Errorf("Flush returned %v at position %d, want at least position %d", err, x.Flushed(), pos)
				}
			})
			synctest.Wait()
		}
		if waited := time.Since(start); waited > 0 {
			t.Errorf("Puts waited for %v, want no wait", waited)
		}
		flushes.Wait()
		wantIDs(t, anew(t, x), testHash(4), 4)
	})
}

func TestFlushWaitsForLog(t *testing.T) {
	refused := errors.New("log is not synced")
	var allow atomic.Bool
	cfg := memConfig()
	cfg.BeforeIngest = func(pos uint64) error {
		if pos != 7 {
			t.Errorf("asked for %d, want 7", pos)
		}
		if !allow.Load() {
			return refused
		}
		return nil
	}
	x := openTest(t, cfg)
	put(t, x, 7, 1, testHash(1))
	if err := x.Flush(t.Context()); !errors.Is(err, refused) {
		t.Errorf("flush: %v", err)
	}
	if n := x.meta.Load().regions; x.Flushed() != 0 || n[testHash(1)[0]].entries != 0 {
		t.Errorf("flushed %d", x.Flushed())
	}
	allow.Store(true)
	flush(t, x)
	wantIDs(t, x, testHash(1), 1)
}

// TestFailedReadOfACompactionDoesNotStopPuts covers a transient read error in a compaction. Pebble then avoids compacting the affected
// key range for at least half a minute, so level 0 fills up. If nothing is damaged, flushes must not be blocked during that time.
func TestFailedReadOfACompactionDoesNotStopPuts(t *testing.T) {
	synctest.Test(t, testFailedReadOfACompaction)
}

func testFailedReadOfACompaction(t *testing.T) {
	// Pebble measures time from the real start of the process, so the virtual clock must be past that.
	time.Sleep(time.Until(time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)))
	var fail atomic.Bool
	cfg := memConfig()
	cfg.Processors = 64 // a flush that waited for a CPU would stop the virtual clock
	cfg.FS = errorfs.Wrap(cfg.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && fail.Load() {
			return errorfs.ErrInjected // not corruption, which would trigger a salvage
		}
		return nil
	}))
	pos := uint64(0)
	fill := func(x *Index, flushes int) {
		for range flushes {
			pos++
			put(t, x, pos, pos, testHashes(1<<30, 300)...)
			flush(t, x)
		}
	}
	x, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	fill(x, 2)
	if err := x.db.Compact(t.Context(), []byte{prefixBucket}, []byte{prefixBucket + 1}, true); err != nil {
		t.Fatal(err)
	}
	fill(x, 2)                        // two flushes are too few to trigger a compaction
	if err := x.Close(); err != nil { // reopening empties the block cache, so the compaction must read from disk
		t.Fatal(err)
	}
	x = openTest(t, cfg)
	fail.Store(true)
	if err := x.db.Compact(t.Context(), []byte{prefixBucket}, []byte{prefixBucket + 1}, true); !errors.Is(err, errorfs.ErrInjected) {
		t.Fatalf("compaction that could not read: %v", err)
	}
	fail.Store(false)
	if n := x.db.Metrics().Compact.NumProblemSpans; n == 0 {
		t.Fatal("Pebble does not keep off what it could not read")
	}
	fill(x, maxSublevels+2)
	if n := x.db.Metrics().Compact.NumProblemSpans; n == 0 {
		t.Error("Pebble kept off nothing any more")
	}
	// Wait until Pebble allows the key range to be compacted again. No write triggers a compaction in the meantime.
	for x.db.Metrics().Compact.NumProblemSpans > 0 {
		time.Sleep(time.Second)
	}
	fill(x, 1)
	got, err := x.Find(testHash(1 << 30))
	if err != nil || uint64(len(got)) != pos {
		t.Errorf("%d found of %d, %v", len(got), pos, err)
	}
}
