package database

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// compactingDB asks a scheduler for compactions in the way that Pebble does. Each takes a minute.
type compactingDB struct {
	scheduler *Scheduler
	limit     atomic.Int64
	calls     atomic.Int64 // by the scheduler

	mu              sync.Mutex
	due, running    int
	awaitsScheduler bool
}

func (d *compactingDB) GetAllowedWithoutPermission() int {
	d.calls.Add(1)
	return int(d.limit.Load())
}

func (d *compactingDB) GetWaitingCompaction() (bool, pebble.WaitingCompaction) {
	panic("not used")
}

func (d *compactingDB) Schedule(grant pebble.CompactionGrantHandle) bool {
	d.calls.Add(1)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.awaitsScheduler = d.awaitsScheduler && d.due > 0
	if d.awaitsScheduler {
		d.start(grant)
	}
	return d.awaitsScheduler
}

// add makes further compactions due.
func (d *compactingDB) add(n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.due += n
	for d.due > 0 && !d.awaitsScheduler {
		if ok, grant := d.scheduler.TrySchedule(); ok {
			d.start(grant)
		} else {
			d.awaitsScheduler = true
		}
	}
}

func (d *compactingDB) start(grant pebble.CompactionGrantHandle) {
	d.due--
	d.running++
	time.AfterFunc(time.Minute, func() {
		d.mu.Lock()
		d.running--
		d.mu.Unlock()
		grant.Done()
	})
}

func TestSchedulerRunsAllCompactionsWithinTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &compactingDB{scheduler: NewScheduler()}
		d.scheduler.Register(2, d)
		wantAfter := func(pause time.Duration, due, running int) {
			t.Helper()
			time.Sleep(pause)
			synctest.Wait()
			d.mu.Lock()
			defer d.mu.Unlock()
			if d.due != due || d.running != running {
				t.Fatalf("got %d due and %d running compactions, want %d and %d", d.due, d.running, due, running)
			}
		}
		d.limit.Store(1)
		d.add(4)
		wantAfter(time.Second, 3, 1)
		wantAfter(time.Minute, 2, 1)
		d.limit.Store(2)
		wantAfter(time.Second, 1, 2)
		wantAfter(3*time.Minute, 0, 0)

		calls := d.calls.Load()
		wantAfter(time.Hour, 0, 0)
		if got := d.calls.Load() - calls; got > 0 {
			t.Errorf("got %d calls while the database was idle, want none", got)
		}

		d.add(3)
		wantAfter(time.Second, 1, 2)
		d.scheduler.Unregister()
		wantAfter(time.Hour, 1, 0)
	})
}
