package database

import (
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// limitCheckInterval is how often a waiting compaction checks whether the limit has risen. Pebble does not announce every change.
const limitCheckInterval = 100 * time.Millisecond

// Scheduler is a pebble.CompactionScheduler that limits the concurrent compactions of one database to what its options allow. Pebble's
// default does the same, but always polls ten times per second, which would be the largest cost of an idle indexer. This one polls only
// while a compaction is waiting.
type Scheduler struct {
	db       pebble.DBForCompaction
	wake     chan struct{} // tells the granter to try again
	granters sync.WaitGroup

	// Pebble calls most methods with its own mutex held, so mu must not be held during calls that acquire that mutex.
	mu         sync.Mutex
	running    int  // the number of slots that are in use
	isGranting bool // the granter is running
	hasRefused bool // TrySchedule has refused a compaction since the granter last took a slot
	isClosed   bool
}

// NewScheduler returns a Scheduler for one call of pebble.Open.
func NewScheduler() *Scheduler { return &Scheduler{wake: make(chan struct{}, 1)} }

// Register implements pebble.CompactionScheduler.
func (s *Scheduler) Register(_ int, db pebble.DBForCompaction) { s.db = db }

// Unregister implements pebble.CompactionScheduler.
func (s *Scheduler) Unregister() {
	s.mu.Lock()
	s.isClosed = true
	s.mu.Unlock()
	wait.Wake(s.wake)
	s.granters.Wait()
}

// TrySchedule implements pebble.CompactionScheduler. After a refusal, Pebble starts no compaction until the granter asks for one.
func (s *Scheduler) TrySchedule() (bool, pebble.CompactionGrantHandle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.takeSlot() {
		return true, slot{s}
	}
	s.hasRefused = true
	if !s.isGranting && !s.isClosed {
		s.isGranting = true
		s.granters.Go(s.grant)
	}
	return false, nil
}

// UpdateGetAllowedWithoutPermission implements pebble.CompactionScheduler.
func (s *Scheduler) UpdateGetAllowedWithoutPermission() { wait.Wake(s.wake) }

// takeSlot reports whether another compaction may start, and counts it if so. The caller holds mu.
func (s *Scheduler) takeSlot() bool {
	if s.isClosed || s.running >= s.db.GetAllowedWithoutPermission() {
		return false
	}
	s.running++
	return true
}

// grant starts compactions whenever a slot is free, until none is waiting.
func (s *Scheduler) grant() {
	for s.awaitSlot() {
		if s.db.Schedule(slot{s}) {
			continue
		}
		s.mu.Lock()
		s.running--
		isGranting := s.hasRefused // the unused slot may have caused that refusal
		s.isGranting = isGranting
		s.mu.Unlock()
		if !isGranting {
			return
		}
	}
}

// awaitSlot takes a slot for the granter. It returns false if the database is being closed.
func (s *Scheduler) awaitSlot() bool {
	for {
		s.mu.Lock()
		isTaken, isClosed := s.takeSlot(), s.isClosed
		if isTaken {
			s.hasRefused = false
		}
		s.mu.Unlock()
		if isTaken || isClosed {
			return isTaken
		}
		select {
		case <-s.wake:
		case <-time.After(limitCheckInterval):
		}
	}
}

// slot is the pebble.CompactionGrantHandle of a running compaction.
type slot struct{ s *Scheduler }

func (slot) Started()                                          {}
func (slot) MeasureCPU(pebble.CompactionGoroutineKind)         {}
func (slot) CumulativeStats(pebble.CompactionGrantHandleStats) {}

func (h slot) Done() {
	h.s.mu.Lock()
	h.s.running--
	h.s.mu.Unlock()
	wait.Wake(h.s.wake)
}
