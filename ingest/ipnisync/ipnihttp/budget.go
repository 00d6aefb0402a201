package ipnihttp

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/signpost-index/signpost/ingest/schema"
)

// freeBytes is how much memory each response body may use without charging the budget. It is enough for almost every
// advertisement. A response that trickles in takes a long time to exceed it, and holds none of the budget until then.
const freeBytes = 64 << 10

// Budget limits the total memory of response bodies across all fetches that share it, regardless of publisher. It is
// safe for concurrent use.
//
// A fetch reserves memory incrementally as data arrives. It does not reserve the declared Content-Length up front, so a
// slow publisher ties up little memory. The memory stays reserved until [Block.Release]. The first 64 KiB of each body
// are not counted.
//
// Incremental reservation could deadlock if every fetch held some memory and waited for more. To prevent that, the
// budget sets aside an overflow slot, which is large enough for any block. One waiting fetch at a time acquires that
// slot and can then run to completion:
//
//	┌────────────────────────────────┬──────────────────┐
//	│ common: reserved incrementally │ overflow slot:   │
//	│                                │ MaxBlockBytes    │
//	└────────────────────────────────┴──────────────────┘
//
// Free memory goes to the waiting fetch that started first, so that it is spent on completing bodies, not on starting more.
//
// A fetched block may occupy the overflow slot until the block is released. A caller can therefore deadlock if it keeps
// some blocks while it waits for another block that it must process first. This is safe only if the caller knows that
// none of the kept blocks occupies the slot.
//
// This is an implementation detail of Signpost.
type Budget struct {
	mu            sync.Mutex // guards the fields below, and those of all reservations
	common, free  int64      // the size of the common part, and how much of it is not reserved
	overflowTaken bool
	tickets       uint64
	waiting       []*reservation // sorted by ticket
}

// usualStep is the most by which the reservation of a typical entry chunk grows at a time. A fetch that waits for more does not hold up
// the others.
const usualStep = 1 << 20

// NewBudget returns a budget of the given size in bytes. It sets aside schema.MaxBlockBytes of the size, so that one
// fetch at a time can always complete (see [Budget]). All fetches share the rest. If nothing is left to share, only one
// body at a time can grow beyond its first 64 KiB, which are not counted.
//
// This is an implementation detail of Signpost.
func NewBudget(bytes int64) *Budget {
	common := max(bytes-schema.MaxBlockBytes, 0)
	return &Budget{common: common, free: common}
}

// Used returns the number of bytes currently reserved.
func (b *Budget) Used() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.overflowTaken {
		return b.common - b.free + schema.MaxBlockBytes
	}
	return b.common - b.free
}

// serve gives the free memory and the overflow slot to waiting fetches. The caller must hold mu.
func (b *Budget) serve() {
	for n := 0; n < len(b.waiting); {
		r := b.waiting[n]
		switch {
		case r.resize(r.wanted):
		case !b.overflowTaken:
			r.resize(0) // the overflow slot covers the entire body
			r.inOverflow, b.overflowTaken = true, true
		case r.wanted-r.bytes > usualStep:
			n++
			continue
		default:
			return
		}
		b.waiting = slices.Delete(b.waiting, n, n+1)
		close(r.granted)
	}
}

// reservation is the memory reserved for one response body. It is not safe for concurrent use. A nil reservation
// imposes no limit.
type reservation struct {
	b          *Budget
	ticket     uint64 // the order in which reservations first grew; 0 before that
	bytes      int64  // bytes reserved from the common part
	inOverflow bool
	wanted     int64         // the size for which it waits
	granted    chan struct{} // closed when the wait has ended
}

// grow blocks until the reservation covers the given total number of bytes. If ctx is done first, it returns the
// context's error and leaves the reservation unchanged.
func (r *reservation) grow(ctx context.Context, total int64) error {
	if r == nil || r.inOverflow || total <= r.bytes {
		return nil
	}
	r.enqueue(total)
	select {
	case <-r.granted:
		return nil
	case <-ctx.Done():
	}
	b := r.b
	b.mu.Lock()
	defer b.mu.Unlock()
	n := slices.Index(b.waiting, r)
	if n < 0 {
		return nil // it was granted in the meantime
	}
	b.waiting = slices.Delete(b.waiting, n, n+1)
	b.serve()
	return ctx.Err()
}

func (r *reservation) enqueue(total int64) {
	b := r.b
	b.mu.Lock()
	defer b.mu.Unlock()
	if r.ticket == 0 {
		b.tickets++
		r.ticket = b.tickets
	}
	r.wanted, r.granted = total, make(chan struct{})
	n, _ := slices.BinarySearchFunc(b.waiting, r, func(a, b *reservation) int { return cmp.Compare(a.ticket, b.ticket) })
	b.waiting = slices.Insert(b.waiting, n, r)
	b.serve()
}

// resize changes how much of the common part is reserved, and reports whether enough was free. The caller must hold Budget.mu.
func (r *reservation) resize(total int64) bool {
	more := total - r.bytes
	if more > r.b.free {
		return false
	}
	r.b.free -= more
	r.bytes = total
	return true
}

// release returns all reserved memory to the budget. It is idempotent.
func (r *reservation) release() {
	if r != nil && (r.inOverflow || r.bytes > 0) {
		r.moveToCommon(0)
	}
}

// finish is called with the final size when the body is complete. It frees the overflow slot for another fetch if possible.
func (r *reservation) finish(total int64) {
	if r != nil && r.inOverflow {
		r.moveToCommon(total)
	}
}

// moveToCommon replaces the reservation with the given number of bytes of the common part, if that many are free.
func (r *reservation) moveToCommon(total int64) {
	r.b.mu.Lock()
	defer r.b.mu.Unlock()
	if r.resize(total) && r.inOverflow {
		r.inOverflow, r.b.overflowTaken = false, false
	}
	r.b.serve()
}
