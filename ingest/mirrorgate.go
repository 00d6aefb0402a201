package ingest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/signpost-index/signpost/ingest/mirror"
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
type mirrorGate struct {
	mu        sync.Mutex
	overdue   int       // abandoned reads that are still running
	opensAt   time.Time // when the wasted time is within the budget again
	chargedTo time.Time // concurrent reads are charged only once for the time before this
	failed    bool      // the last read failed
	slow      bool      // the last read took longer than mirrorWait
}

func (g *mirrorGate) isOpen() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.overdue == 0 && !time.Now().Before(g.opensAt)
}

// works reports whether the mirror is expected to respond, however slowly.
func (g *mirrorGate) works() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.failed && (g.slow || g.overdue == 0)
}

// charge records the time since start as wasted. The caller holds mu.
func (g *mirrorGate) charge(start time.Time) {
	now := time.Now()
	wasted := min(now.Sub(start), now.Sub(g.chargedTo), mirrorWait)
	if wasted <= 0 {
		return
	}
	g.chargedTo = now
	if earliest := now.Add(-mirrorWasteShare * mirrorWasteBurst); g.opensAt.Before(earliest) {
		g.opensAt = earliest
	}
	g.opensAt = g.opensAt.Add(mirrorWasteShare * wasted)
}

// mirrorRead is one read of a block from the mirror.
type mirrorRead struct {
	get     func() ([]byte, error)
	needed  bool          // the publisher has failed
	healthy time.Duration // a successful read wastes only the time beyond this
}

// read performs r, unless the mirror is bypassed. It calls r.get in a goroutine, which may outlive the call, because a
// read of a network file system cannot be canceled.
func (g *mirrorGate) read(ctx context.Context, r mirrorRead) ([]byte, error) {
	limit := mirrorWait
	if r.needed && g.works() {
		limit = mirrorLongWait
	} else if !g.isOpen() {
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
		responded := err == nil || errors.Is(err, mirror.ErrNotFound) || errors.Is(err, mirror.ErrCorrupt)
		g.failed = !responded || errors.Is(err, mirror.ErrSuspended)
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
		g.charge(start)
		return nil, fmt.Errorf("%w: no block within %s", errMirrorSkipped, limit)
	case limit == mirrorLongWait: // there was no faster source
	case err == nil:
		g.charge(start.Add(r.healthy))
	default:
		g.charge(start)
	}
	return block, err
}
