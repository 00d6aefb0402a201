package ingest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/features/mirror"
)

const (
	// mirrorWait is how long ingest waits for a block from the mirror before it asks the publisher. mirrorLongWait
	// applies if the publisher has failed.
	mirrorWait     = 2 * time.Second
	mirrorLongWait = 30 * time.Second
	// mirrorAdTime is how long a healthy mirror may take to deliver an ad.
	mirrorAdTime = 250 * time.Millisecond
	// The mirror may waste mirrorWasteBurst at a time, and in the long run one part in mirrorWasteShare of the time.
	mirrorWasteBurst = time.Second
	mirrorWasteShare = 20
)

// errMirrorSkipped means that the mirror was not asked, or not waited for, so it may have the block.
var errMirrorSkipped = errors.New("the mirror is too slow")

// mirrorGate keeps reads of Config.MirrorFrom from delaying ingest. It accounts for the time that is wasted on errors,
// misses and slow responses, and bypasses the mirror while that time exceeds a budget. A bypassed mirror that still
// works remains in use for publishers that fail.
//
// Errors and slow responses concern the whole mirror, so all publishers share one budget for them. A missing or corrupt file says
// nothing about other chains. Each publisher has its own budget for those, which a hit restores.
type mirrorGate struct {
	mu      sync.Mutex // also guards the publishers' budgets
	shared  wasteBudget
	overdue int  // abandoned reads that are still running
	failed  bool // the last read failed
	slow    bool // the last read took longer than mirrorWait
}

// wasteBudget accounts for wasted time. The zero value is a full budget.
type wasteBudget struct {
	opensAt   time.Time // when the wasted time is within the budget again
	chargedTo time.Time // concurrent reads are charged only once for the time before this
}

// isOpen reports whether the mirror is used for the publisher that has the given budget.
func (g *mirrorGate) isOpen(misses *wasteBudget) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	return g.overdue == 0 && !now.Before(g.shared.opensAt) && !now.Before(misses.opensAt)
}

// works reports whether the mirror is expected to respond, however slowly.
func (g *mirrorGate) works() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.failed && (g.slow || g.overdue == 0)
}

// charge records the time since start as wasted.
func (b *wasteBudget) charge(start time.Time) {
	now := time.Now()
	wasted := min(now.Sub(start), now.Sub(b.chargedTo), mirrorWait)
	if wasted <= 0 {
		return
	}
	b.chargedTo = now
	if earliest := now.Add(-mirrorWasteShare * mirrorWasteBurst); b.opensAt.Before(earliest) {
		b.opensAt = earliest
	}
	b.opensAt = b.opensAt.Add(mirrorWasteShare * wasted)
}

// mirrorRead is one read of a block from the mirror.
type mirrorRead struct {
	get     func() ([]byte, error)
	misses  *wasteBudget  // the publisher's budget
	needed  bool          // the publisher has failed
	healthy time.Duration // a successful read wastes only the time beyond this
}

// read performs r, unless the mirror is bypassed. It calls r.get in a goroutine, which may outlive the call, because a
// read of a network file system cannot be canceled.
func (g *mirrorGate) read(ctx context.Context, r mirrorRead) ([]byte, error) {
	limit := mirrorWait
	if r.needed && g.works() {
		limit = mirrorLongWait
	} else if !g.isOpen(r.misses) {
		return nil, errMirrorSkipped
	}
	var block []byte
	var err error
	var finished, abandoned bool // guarded by mu
	start, done := time.Now(), make(chan struct{})
	go func() {
		defer close(done)
		block, err = r.get()
		g.mu.Lock()
		defer g.mu.Unlock()
		finished = true
		if abandoned {
			g.overdue--
		}
		g.failed = err != nil && !isMirrorMiss(err)
		g.slow = time.Since(start) >= mirrorWait
	}()
	select {
	case <-done:
	case <-time.After(limit):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	switch {
	case !finished:
		abandoned = true
		g.overdue++
		g.failed = g.failed || limit == mirrorLongWait
		g.shared.charge(start)
		return nil, fmt.Errorf("%w: no block within %s", errMirrorSkipped, limit)
	case limit == mirrorLongWait: // there was no faster source
	case err == nil:
		g.shared.charge(start.Add(r.healthy))
		*r.misses = wasteBudget{}
	case isMirrorMiss(err):
		r.misses.charge(start)
	default:
		g.shared.charge(start)
	}
	return block, err
}

// isMirrorMiss reports whether the mirror has responded, but has no usable file.
func isMirrorMiss(err error) bool {
	return (errors.Is(err, mirror.ErrNotFound) || errors.Is(err, mirror.ErrCorrupt)) && !errors.Is(err, mirror.ErrSuspended)
}
