package ingest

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

// slots bound how many publishers have a session at once, and how many lanes use the processor
// (Ingester.turns). The next slot goes to the publisher that has used slots for the shortest time, and
// among equals to the first that asked. If others wait, a slot is given back after its time slice.
type slots struct {
	slice    time.Duration
	waiting  atomic.Int64        // len(queue)
	overtime *semaphore.Weighted // bounds the sessions that continue without a slot; see slot.supervise

	mu    sync.Mutex // guards the rest, and what all publishers have used
	free  int
	queue []*slot       // in the order of asking
	least time.Duration // the most that a publisher had used when it got a slot
}

// slot is held, or waited for, by one session or lane.
type slot struct {
	s     *slots
	used  *time.Duration // by the publisher
	since time.Time
	ready chan struct{} // closed when it is held
	left  atomic.Bool   // it was given back
}

// credit is for how long a publisher comes first that has not asked for a while.
const credit = 100 * time.Millisecond

// overtimePerSlot is how many sessions per slot may finish their requests after they lost their slot.
const overtimePerSlot = 4

// errTooManySlow ends a session that has exceeded its time slice while no overtime is available.
var errTooManySlow = errors.New("the publisher responds slowly, and the indexer is waiting for too many slow publishers")

func newSlots(n int, slice time.Duration) *slots {
	return &slots{slice: slice, free: n, overtime: semaphore.NewWeighted(int64(n) * overtimePerSlot)}
}

// take waits for a slot. used is how long the publisher has used slots, which take and leave keep up
// to date.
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
	if n < 0 { // the slot came at the same time
		t.leave()
	}
	return nil, ctx.Err()
}

// serve gives away the slots there are. The caller holds mu.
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

// leave gives the slot back. Further calls do nothing.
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
		if !wait.For(ctx, grace) { // the session of a quick publisher ends meanwhile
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
