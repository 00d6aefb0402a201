package fair

import (
	"container/list"
	"context"
	"sync"
)

// Slots limits the total size of requests that may last long and can end early without harm. If a new request does not fit, it displaces
// the newest requests of the client that uses most. If its own client would use most, it is refused.
type Slots struct {
	capacity int

	mu    sync.Mutex
	usage usage
}

// Slot is the place of one request in Slots.
type Slot struct {
	slots     *Slots
	size      int
	displaced chan struct{}
	interrupt func() // may be nil
	account   *account
	element   *list.Element // in account.items; nil after the slot is freed
}

// NewSlots returns Slots for requests whose sizes add up to at most capacity.
func NewSlots(capacity int) *Slots { return &Slots{capacity: capacity} }

// Acquire returns a slot of a positive size for the client of ctx, or nil if the request is refused. The caller must release the slot.
func (s *Slots) Acquire(ctx context.Context, size int) *Slot { return s.acquire(ctx, size, nil) }

// acquire is like Acquire. If the slot is displaced, interrupt is called while s.mu is held.
func (s *Slots) acquire(ctx context.Context, size int, interrupt func()) *Slot {
	client := Client(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.usage.total+size > s.capacity {
		loser := s.usage.loser(client, size)
		if loser == nil {
			return nil
		}
		newest := loser.items.Back().Value.(*Slot)
		newest.free()
		close(newest.displaced)
		if newest.interrupt != nil {
			newest.interrupt()
		}
	}
	slot := &Slot{slots: s, size: size, displaced: make(chan struct{}), interrupt: interrupt, account: s.usage.add(client, size)}
	slot.element = slot.account.items.PushBack(slot)
	return slot
}

// Displaced returns a channel that is closed when the slot has been given to another client. The request must then end promptly.
func (s *Slot) Displaced() <-chan struct{} { return s.displaced }

// Release frees the slot, unless it has been displaced.
func (s *Slot) Release() {
	s.slots.mu.Lock()
	defer s.slots.mu.Unlock()
	if s.element != nil {
		s.free()
	}
}

func (s *Slot) free() {
	s.account.items.Remove(s.element)
	s.element = nil
	s.slots.usage.remove(s.account, s.size)
}
