package ipnihttp

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/signpost-index/signpost/ingest/schema"
)

// freeBytes is how much memory each response body may use without charging the budget. It is enough for almost every
// advertisement, and a response that trickles in never holds more.
const freeBytes = 64 << 10

// Budget limits the total memory of response bodies across all fetches that share it, regardless of publisher. It is
// safe for concurrent use.
//
// A fetch reserves memory incrementally as data arrives. It does not reserve the declared Content-Length up front, so a
// slow publisher ties up little memory. The memory stays reserved until [Block.Release]. The first 64 KiB of each body
// are not counted.
//
// Incremental reservation could deadlock if every fetch held some memory and waited for more. To prevent that, the
// budget sets aside an overflow slot, called the lane, which is large enough for any block. One waiting fetch at a time
// acquires the lane and can then run to completion:
//
//	┌────────────────────────────────┬──────────────────┐
//	│ common: reserved incrementally │ lane: one body,  │
//	│                                │ MaxBlockBytes    │
//	└────────────────────────────────┴──────────────────┘
//
// A fetched block may occupy the lane until it is released. A caller must therefore not hold blocks while it waits for
// another block that it needs first, unless it knows that none of the held blocks occupies the lane.
type Budget struct {
	common, lane *semaphore.Weighted
	used         atomic.Int64
}

// lookAgain is the interval at which a fetch that waits for the lane checks whether common memory has become free.
const lookAgain = 50 * time.Millisecond

// NewBudget returns a budget of the given size in bytes, of which schema.MaxBlockBytes are set aside for the lane. With
// a smaller size, only one body at a time can exceed 64 KiB.
func NewBudget(bytes int64) *Budget {
	return &Budget{common: semaphore.NewWeighted(max(bytes-schema.MaxBlockBytes, 0)), lane: semaphore.NewWeighted(1)}
}

// Used returns the number of bytes currently reserved.
func (b *Budget) Used() int64 { return b.used.Load() }

// reservation is the memory reserved for one response body. It is not safe for concurrent use. A nil reservation
// imposes no limit.
type reservation struct {
	b     *Budget
	bytes int64 // reserved from the common memory
	lane  bool
}

// grow blocks until the reservation covers total bytes. If ctx is done first, it returns the context's error and leaves
// the reservation unchanged.
func (r *reservation) grow(ctx context.Context, total int64) error {
	if r == nil || r.lane || total <= r.bytes {
		return nil
	}
	for !r.take(total) {
		wait, cancel := context.WithTimeout(ctx, lookAgain)
		err := r.b.lane.Acquire(wait, 1)
		cancel()
		if err == nil {
			r.release() // the lane covers the entire body, so return the common memory
			r.lane = true
			r.b.used.Add(schema.MaxBlockBytes)
			return nil
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// take tries to grow the reservation to total bytes of common memory without blocking, and reports whether it did.
func (r *reservation) take(total int64) bool {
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
	r.leaveLane()
}

func (r *reservation) leaveLane() {
	if r.lane {
		r.lane = false
		r.b.used.Add(-schema.MaxBlockBytes)
		r.b.lane.Release(1)
	}
}

// settle is called when the body is complete and occupies total bytes. If the reservation holds the lane and there is
// enough common memory, settle moves it there to free the lane for other fetches.
func (r *reservation) settle(total int64) {
	if r != nil && r.lane && r.take(total) {
		r.leaveLane()
	}
}
