package ingest

// Scheduling
//
// Goals. An indexer ingests from many untrusted publishers with limited CPU, memory and connections. No publisher
// may starve another, however slow it is or however long its chain. New content should be indexed before a
// backlog, and a single publisher should be able to use the whole machine while the others are idle.
//
// Design. Work is scheduled at four levels:
//
//  1. Each publisher with outstanding work has one worker goroutine (worker.go). It merges announces into a
//     single target, and sleeps until a target or a retry is due.
//  2. The worker does its work in sessions (session.go). A session needs a slot, and slots are granted in order
//     of arrival. If others are waiting, the session stops starting new work after its time slice. Unverified
//     publishers have separate slots and rate limits (unverified.go), because anyone can forge their announces.
//  3. Within a session, the scanner walks the chain back from the head and records the ads as pending. The feed
//     (feed.go) hands them to lanes (lane.go), which fetch and apply them concurrently. The number of lanes
//     adapts to the size of the entries and to CPU contention; see session.most.
//  4. A lane needs a turn for CPU-bound work. The next turn goes to the session that has used the least CPU
//     time, so a publisher gains nothing from having more lanes.
//
// Fetched blocks are also charged to a shared memory budget, and publishers can be given a quota (allowance.go).
//
// Invariants:
//
//   - A publisher has at most one worker and one session at a time.
//   - An ad is recorded in the store as pending before a lane gets it. A session can therefore end at any time,
//     and a later session continues from the store.
//   - At most one lane works on an ad at a time. Ads may complete in any order; the store uses their positions
//     to produce the same result as applying them in chain order.
//   - A lane does not hold a turn while it waits for the network.
//   - A session that blocks on a slow publisher loses its slot if others are waiting; see slot.supervise.

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/signpost-index/signpost/internal/wait"
)

// slots is a fair semaphore with time slices. The ingester uses it to limit both concurrent sessions and the lanes
// that use a CPU (Ingester.turns). The next slot goes to the waiter that has held slots for the least total time, and
// ties go to the one that asked first. If others are waiting, a holder must release its slot when its time slice
// ends.
type slots struct {
	slice    time.Duration
	waiting  atomic.Int64        // len(queue)
	overtime *semaphore.Weighted // bounds the sessions that continue without a slot; see slot.supervise

	mu    sync.Mutex // guards the fields below, and the durations that slot.used points to
	free  int
	queue []*slot       // waiters, in order of arrival
	least time.Duration // virtual clock: the greatest usage that any waiter had when it got a slot
}

// slot is one session's or lane's claim on slots, either held or waiting.
type slot struct {
	s     *slots
	used  *time.Duration // the publisher's accumulated usage
	since time.Time
	ready chan struct{} // closed when the slot is granted
	left  atomic.Bool   // the slot has been released
}

// credit limits the advantage of a new or idle publisher: its usage starts at most this far behind slots.least.
const credit = 100 * time.Millisecond

// overtimePerSlot is the number of sessions per slot that may finish their requests after losing their slot.
const overtimePerSlot = 4

// errTooManySlow ends a session that has exceeded its time slice while no overtime is available.
var errTooManySlow = errors.New("the publisher responds slowly, and the indexer is waiting for too many slow publishers")

func newSlots(n int, slice time.Duration) *slots {
	return &slots{slice: slice, free: n, overtime: semaphore.NewWeighted(int64(n) * overtimePerSlot)}
}

// take waits for a slot. used is the publisher's accumulated usage, which take and leave update.
func (s *slots) take(ctx context.Context, used *time.Duration) (*slot, error) {
	t := &slot{s: s, used: used, ready: make(chan struct{})}
	s.mu.Lock()
	*used = max(*used, s.least-credit)
	s.queue = append(s.queue, t)
	s.serve()
	s.mu.Unlock()
	select {
	case <-t.ready:
		return t, nil
	case <-ctx.Done():
	}
	s.mu.Lock()
	n := slices.Index(s.queue, t)
	if n >= 0 {
		s.queue = slices.Delete(s.queue, n, n+1)
		s.waiting.Add(-1)
	}
	s.mu.Unlock()
	if n < 0 { // the slot was granted concurrently
		t.leave()
	}
	return nil, ctx.Err()
}

// serve grants the free slots to waiters. The caller must hold mu.
func (s *slots) serve() {
	for s.free > 0 && len(s.queue) > 0 {
		t := slices.MinFunc(s.queue, func(a, b *slot) int { return cmp.Compare(*a.used, *b.used) })
		s.queue = slices.DeleteFunc(s.queue, func(q *slot) bool { return q == t })
		s.free, s.least, t.since = s.free-1, max(s.least, *t.used), time.Now()
		close(t.ready)
	}
	s.waiting.Store(int64(len(s.queue)))
}

// over reports whether the holder must not start more work: the slot is gone, or its time slice has ended
// and others are waiting.
func (s *slot) over() bool {
	return s.left.Load() || s.s.waiting.Load() > 0 && time.Since(s.since) >= s.s.slice
}

// leave releases the slot. It is idempotent.
func (s *slot) leave() {
	if s.left.Swap(true) {
		return
	}
	s.s.mu.Lock()
	defer s.s.mu.Unlock()
	*s.used += time.Since(s.since)
	s.s.free++
	s.s.serve()
}

// supervise keeps a slow publisher from starving others. A request may take minutes, so a session that is
// still busy after its time slice loses the slot, and finishes its current advertisements in overtime. If
// no overtime is available, the returned context is canceled instead. The caller must call leave.
func (s *slot) supervise(ctx context.Context) (_ context.Context, leave func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var supervisor sync.WaitGroup
	supervisor.Go(func() {
		grace := s.s.slice / 5
		for !s.over() {
			if !wait.For(ctx, grace) {
				return
			}
		}
		if !wait.For(ctx, grace) { // a responsive publisher's session ends within this time
			return
		}
		if !s.s.overtime.TryAcquire(1) {
			cancel(errAway{errTooManySlow})
			return
		}
		defer s.s.overtime.Release(1)
		s.leave()
		<-ctx.Done()
	})
	return ctx, func() {
		cancel(nil)
		supervisor.Wait()
		s.leave()
	}
}
