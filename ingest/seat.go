package ingest

import (
	"context"
	"sync/atomic"
)

// seat holds the slot of a session, which changes when its publisher becomes verified. Only expired is safe for concurrent use.
type seat struct {
	wake      <-chan struct{} // worker.wake
	interrupt context.CancelCauseFunc
	slot      atomic.Pointer[slot]
	cleanup   func() // nil unless a slot is held
}

// take releases the current slot, if any, and waits for one of the given slots.
//
// A session for a new sync request gets a head start on those that only continue a backlog. After a restart and in a first sync,
// all publishers have such a request, so one that arrives during the wait gives a second head start.
func (s *seat) take(ctx context.Context, from *slots, requested bool) error {
	s.leave()
	select {
	case <-s.wake:
	default:
	}
	next := from.request(new(account))
	if requested {
		next.hurry()
	}
	select {
	case <-next.ready:
	case <-ctx.Done():
	case <-s.wake:
		next.hurry()
	}
	if _, err := next.await(ctx); err != nil {
		return err
	}
	s.slot.Store(next)
	s.cleanup = next.supervise(ctx, s.interrupt)
	return nil
}

// expired reports whether the session must start no more of its backlog.
func (s *seat) expired() bool { return s.slot.Load().expired() }

func (s *seat) leave() {
	if s.cleanup != nil {
		s.cleanup()
		s.cleanup = nil
	}
}
