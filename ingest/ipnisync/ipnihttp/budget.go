package ipnihttp

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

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
// A fetched block may occupy the overflow slot until the block is released. A caller can therefore deadlock if it keeps
// some blocks while it waits for another block that it must process first. This is safe only if the caller knows that
// none of the kept blocks occupies the slot.
type Budget struct {
	common, overflow *semaphore.Weighted
	used             atomic.Int64
}

// recheckInterval is the interval at which a fetch checks for free memory while it waits for the budget's overflow
// slot.
const recheckInterval = 50 * time.Millisecond

// NewBudget returns a budget of the given size in bytes. It sets aside schema.MaxBlockBytes of the size, so that one
// fetch at a time can always complete (see [Budget]). All fetches share the rest. If nothing is left to share, only one
// body at a time can grow beyond its first 64 KiB, which are not counted.
func NewBudget(bytes int64) *Budget {
	return &Budget{common: semaphore.NewWeighted(max(bytes-schema.MaxBlockBytes, 0)), overflow: semaphore.NewWeighted(1)}
}

// Used returns the number of bytes currently reserved.
func (b *Budget) Used() int64 { return b.used.Load() }

// reservation is the memory reserved for one response body. It is not safe for concurrent use. A nil reservation
// imposes no limit.
type reservation struct {
	b          *Budget
	bytes      int64 // bytes reserved from Budget.common
	inOverflow bool
}

// grow blocks until the reservation covers the given total number of bytes. If ctx is done first, it returns the
// context's error and leaves the reservation unchanged.
func (r *reservation) grow(ctx context.Context, total int64) error {
	if r == nil || r.inOverflow || total <= r.bytes {
		return nil
	}
	for !r.tryGrow(total) {
		wait, cancel := context.WithTimeout(ctx, recheckInterval)
		err := r.b.overflow.Acquire(wait, 1)
		cancel()
		if err == nil {
			r.release() // the overflow slot covers the entire body, so the common memory is not needed
			r.inOverflow = true
			r.b.used.Add(schema.MaxBlockBytes)
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// tryGrow grows the reservation to the given total size if Budget.common has enough free memory, and reports whether it
// did. It does not block.
func (r *reservation) tryGrow(total int64) bool {
	more := total - r.bytes
	if !r.b.common.TryAcquire(more) {
		return false
	}
	r.b.used.Add(more)
	r.bytes = total
	return true
}

// release returns all reserved memory to the budget. It is idempotent.
func (r *reservation) release() {
	if r == nil {
		return
	}
	bytes := r.bytes
	r.bytes = 0
	r.b.used.Add(-bytes)
	r.b.common.Release(bytes)
	r.leaveOverflow()
}

func (r *reservation) leaveOverflow() {
	if r.inOverflow {
		r.inOverflow = false
		r.b.used.Add(-schema.MaxBlockBytes)
		r.b.overflow.Release(1)
	}
}

// finish is called with the final size when the body is complete. If the body is using the memory that the budget sets
// aside for one fetch (Budget.overflow), finish tries to charge it to Budget.common instead. Another fetch can then use
// Budget.overflow.
func (r *reservation) finish(total int64) {
	if r != nil && r.inOverflow && r.tryGrow(total) {
		r.leaveOverflow()
	}
}
