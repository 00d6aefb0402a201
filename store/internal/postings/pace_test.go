package postings

import (
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// pacedWork runs workers that repeat a 1 ms task for one second of virtual time. It returns the number of tasks that each worker
// completed, and the maximum number that ran concurrently.
func pacedWork(p *pacer, workers int, lookups bool) (done []int, atOnce int) {
	done = make([]int, workers)
	var mu sync.Mutex
	var wg sync.WaitGroup
	busy, end := 0, time.Now().Add(time.Second)
	count := func(n int) {
		mu.Lock()
		defer mu.Unlock()
		busy += n
		atOnce = max(atOnce, busy)
	}
	for n := range workers {
		wg.Go(func() {
			turn := Turn{p: p}
			defer turn.End()
			for ; time.Now().Before(end); done[n]++ {
				if lookups {
					p.noteLookup()
				}
				turn.Take()
				count(1)
				time.Sleep(time.Millisecond)
				count(-1)
			}
		})
	}
	wg.Wait()
	time.Sleep(turnLease) // lets the last pause end
	return done, atOnce
}

func TestPacingIsOffWithoutLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacer(2)
		if done, atOnce := pacedWork(p, 4, false); done[0] != 1000 || atOnce != 4 || p.pausedSeconds() != 0 {
			t.Errorf("did %v pieces, %d at once, and waited %v s", done, atOnce, p.pausedSeconds())
		}
	})
}

func TestPacingLimitsWorkersToHalfTheCPUs(t *testing.T) {
	const workers = 8
	for _, procs := range []int{1, 2, 8} {
		synctest.Test(t, func(t *testing.T) {
			p := newPacer(procs)
			done, atOnce := pacedWork(p, workers, true)
			if atOnce != max(procs/2, 1) || p.pausedSeconds() == 0 {
				t.Errorf("%d processors: %d pieces at once, waited %v s", procs, atOnce, p.pausedSeconds())
			}
			for _, pieces := range done {
				if want := procs * 500 / workers; pieces < want-10 || pieces > want+10 {
					t.Fatalf("%d processors: did %v pieces in a second, want %d each", procs, done, want)
				}
			}
			if len(p.taken) != 0 {
				t.Errorf("%d processors: %d turns were not given back", procs, len(p.taken))
			}
		})
	}
}

// While lookups arrive, a background worker needs a turn (a permit from the pacer) to use a CPU. A worker that holds the only turn may be
// waiting for a flush, which also needs a turn. To avoid a deadlock, the pacer revokes the turn after turnLease.
func TestPacingRevokesTurnOfWaitingWorker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacer(2)
		p.noteLookup()
		stuck, other, began := Turn{p: p}, Turn{p: p}, time.Now()
		stuck.Take()
		other.Take()
		if waited := time.Since(began); waited != turnLease {
			t.Errorf("waited %v", waited)
		}
		if stuck.End(); len(p.taken) != 1 {
			t.Error("a worker has ended the turn of another")
		}
		other.End()
	})
}

func TestPacingEndsSoonAfterLastLookup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacer(2)
		paced := func() bool {
			turn := Turn{p: p}
			defer turn.End()
			turn.Take()
			return len(p.taken) > 0
		}
		if p.noteLookup(); !paced() {
			t.Error("no turn is needed beside a lookup")
		}
		if time.Sleep(throttleDuration - 1); !paced() {
			t.Error("no turn is needed shortly after a lookup")
		}
		if time.Sleep(time.Nanosecond); paced() {
			t.Error("a turn is needed after the last lookup")
		}
	})
}

// TestPacingAppliesToBackgroundWork checks that loads, flushes, compactions into pages and scans wait until the pacer gives them a turn on
// a CPU. Lookups must not wait.
func TestPacingAppliesToBackgroundWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, err := Open(Config{Dir: "x", FS: vfs.NewMem(), Processors: 2})
		if err != nil {
			t.Fatal(err)
		}
		hs := testHashes(0, 10)
		for _, c := range []struct {
			name  string
			paced bool
			do    func() error
		}{
			{"Load", true, func() error { _, err := x.Load([]Posting{{hs[0], 1}}); return err }},
			{"Flush", true, func() error { return x.Flush(t.Context()) }},
			{"AppendFrom", true, func() error {
				_, _, err := x.AppendFrom(nil, hs[0], 1, func(uint64) bool { return true })
				return err
			}},
			{"encoding pages", true, func() error {
				return (&pagesWriter{x: x, p: new(pageFile)}).encode(t.Context(), io.Discard, allPrefixes, nil)
			}},
			{"Find", false, func() error { _, err := x.Find(hs[0]); return err }},
			{"FindBatch", false, func() error { _, err := x.FindBatch(hs, 0); return err }},
		} {
			x.pace.taken <- struct{}{} // occupies the only turn
			if _, err := x.Find(hs[1]); err != nil {
				t.Fatal(err)
			}
			var done atomic.Bool
			var doing sync.WaitGroup
			doing.Go(func() {
				if err := c.do(); err != nil {
					t.Errorf("%s: %v", c.name, err)
				}
				done.Store(true)
			})
			if synctest.Wait(); done.Load() == c.paced {
				t.Errorf("%s is done without a turn: %v", c.name, done.Load())
			}
			<-x.pace.taken
			doing.Wait()
		}
		if err := x.Close(); err != nil {
			t.Error(err)
		}
	})
}

// TestPutsDoNotStallBehindFlushes runs four writers on the one CPU that lookups leave. In virtual time, flushing a posting takes about as
// long as preparing it, so with equal turns the writers would fill a memtable long before the previous one has been flushed.
func TestPutsDoNotStallBehindFlushes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const writers, putsEach, hashesPerPut = 4, 100, 2000
		slowFlushes := errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, "ingest") {
				time.Sleep(time.Millisecond)
			}
			return nil
		})
		x := openTest(t, Config{Dir: "x", FS: errorfs.Wrap(vfs.NewMem(), slowFlushes), MemoryBytes: 16 << 20, Processors: 2})
		var running sync.WaitGroup
		for writer := range uint64(writers) {
			running.Go(func() {
				turn := x.Turn()
				defer turn.End()
				for n := range uint64(putsEach) {
					start := time.Now()
					x.pace.noteLookup()
					turn.Take()
					time.Sleep(5 * time.Millisecond)
					err := x.Put(1, writer, testHashes((writer*putsEach+n)*hashesPerPut, hashesPerPut))
					if elapsed := time.Since(start); err != nil || elapsed > 2*maxMaintenanceTurn {
						t.Errorf("a Put returned %v after %v, want success within %v", err, elapsed, 2*maxMaintenanceTurn)
					}
				}
			})
		}
		running.Wait()
	})
}

func TestPacingDoesNotStarveScansWhileFlushesCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPacer(2)
		p.flushing.Store(true)
		p.memtablePercent.Store(50)
		var flush sync.WaitGroup
		flush.Go(func() {
			turn := p.maintenanceTurn()
			defer turn.End()
			for range 1000 {
				turn.Take()
				time.Sleep(time.Millisecond)
			}
		})
		if done, _ := pacedWork(p, 1, true); done[0] < 100 || done[0] > 200 {
			t.Errorf("the scan ran for %d ms of a second, want 100 to 200", done[0])
		}
		flush.Wait()
	})
}

func TestPacingIgnoresReadsByWriters(t *testing.T) {
	x := openTest(t, memConfig())
	put(t, x, 1, 7, testHash(1))
	for id, want := range map[uint64]bool{7: true, 8: false} {
		if has, err := x.Has(testHash(1), id); has != want || err != nil {
			t.Errorf("ID %d: %v, %v", id, has, err)
		}
	}
	if !x.pace.noRecentLookups() {
		t.Error("work gives way to a writer")
	}
	if wantIDs(t, x, testHash(1), 7); x.pace.noRecentLookups() {
		t.Error("work does not give way to a lookup")
	}
}
