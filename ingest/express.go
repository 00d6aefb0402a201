package ingest

import (
	"context"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// During a large backlog, all lanes are busy with old ads, and each waits for memory and for a CPU slot behind hundreds of others. A
// newly published ad therefore gets an express lane: an additional lane that applies this ad first. Express lanes have their own
// capacity, so they and the backlog cannot starve each other.

const (
	// maxExpressLanes limits the express lanes of a session, and the ads of one walk that can get one.
	maxExpressLanes = 16
	// expressChunks is the number of entry chunks after which a large ad continues with the backlog's capacity.
	expressChunks = 8
)

// capacity is what lanes compete for.
type capacity struct {
	cpuSlots *slots           // limits how many goroutines do CPU-bound work at a time
	memory   *ipnihttp.Budget // memory for the blocks being processed
}

func newCapacity(processors int, memoryBytes int64) capacity {
	return capacity{newSlots(max(processors, 2)+spareCPUSlots, cpuTimeSlice), ipnihttp.NewBudget(memoryBytes)}
}

// share returns the capacity that the lane currently uses, and the account to which its CPU time is charged.
func (l *lane) share() (*capacity, *account) {
	switch {
	case l.walking:
		return &l.i.walking, &l.usedWalking
	case l.express:
		return &l.i.express, &l.usedExpress
	}
	return &l.i.capacity, &l.used
}

// startExpressLanes starts express lanes for as many of the given ads as the limits allow, and returns that number. It starts none if
// there is nothing to overtake. The caller must be between feed.beginWrite and feed.push.
func (s *session) startExpressLanes(ctx context.Context, jobs []job) (started int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	contended := s.lanes > 0 || s.feed.sliceEnded() || s.i.cpuSlots.waiting.Load() > 0
	if !contended || s.i.maxLanes == 1 {
		return 0
	}
	for _, j := range jobs {
		if s.expressLanes >= min(maxExpressLanes, s.quotaLanes()) || !s.i.expressLanes.TryAcquire(1) {
			break
		}
		s.feed.claim(j)
		s.expressLanes++
		started++
		s.wg.Go(func() { s.runExpressLane(ctx, j) })
	}
	return started
}

func (s *session) runExpressLane(ctx context.Context, j job) {
	growStack()
	l := &lane{session: s, express: true}
	retryAt := l.attempt(ctx, j)
	l.releaseCPU()
	s.i.flush()
	s.i.expressLanes.Release(1)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expressLanes--
	s.feed.done(j, retryAt)
}
