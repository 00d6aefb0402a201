package backfill

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// A copy from another indexer counts as stalled after maxCopyAttempts attempts without progress. A stalled copy is abandoned
	// immediately if a third indexer has the content too. Otherwise, the copier keeps retrying for as long as the copy had run before it
	// stalled, but at most for maxCopyStall. For example, a copy that stalls after 10 minutes is retried for another 10 minutes. A copy
	// with more progress to lose thus gets more time.
	maxCopyAttempts = 4
	maxCopyStall    = time.Hour
)

// runCopy runs a copy with retries, until it is complete or another source must be chosen.
func (c *Copier) runCopy(ctx context.Context, cp *copies.Copy) {
	log := c.cfg.Log.With("from", cp.From)
	p := copies.NewProgress(cp.From, c.cfg.Self, len(cp.Parts))
	c.progress.Store(p)
	defer c.progress.Store(nil)
	log.Info("copying content from another indexer", "publishers", len(cp.Parts))
	had, moved := uint64(0), time.Now()
	var failures wait.Streak
	planned := slices.Clone(cp.Parts)
	for tries := 1; ; tries++ {
		for c.cfg.Store.Frozen() && !c.cfg.IsFull() && wait.For(ctx, recheckInterval) {
			moved = time.Now()
		}
		if c.cfg.IsFull() {
			log.Warn("copy abandoned, because this indexer is full; deleting the copied content")
			if err := c.abandonForRoom(ctx, cp, planned); ctx.Err() != nil {
				return
			} else if err != nil {
				log.Error("cannot delete the content of an abandoned copy", "err", err)
			}
			break
		}
		cp.Parts = slices.DeleteFunc(cp.Parts, c.requestEnded)
		if len(cp.Parts) == 0 {
			break
		}
		err := c.attemptCopy(ctx, cp, p)
		if ctx.Err() != nil {
			return // the copy resumes after the next start
		}
		if err == nil || errors.Is(err, copies.ErrNothing) {
			break
		}
		log.Log(ctx, failures.Fail(slog.LevelWarn), "copy interrupted; will retry", "err", err)
		if now := p.Now().Multihashes; now > had {
			had, moved, tries = now, time.Now(), 1
		}
		isStalled := tries >= maxCopyAttempts
		hasWaitedEnough := time.Since(moved) > min(maxCopyStall, moved.Sub(cp.Since))
		if isStalled && (hasWaitedEnough || c.hasOtherSource(ctx, cp)) {
			log.Warn("copy abandoned; looking for another source")
			c.failedSource.Store(&cp.From)
			break
		}
		wait.For(ctx, min(time.Duration(tries)*time.Second, recheckInterval))
	}
	if err := errors.Join(c.client.End(), os.Remove(c.path)); err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Error("cannot record the end of a copy", "err", err)
	}
	wait.Wake(c.wake) // plan further transfers, or choose another source
}

// attemptCopy starts or resumes a copy, and ends its transfers if it completes.
func (c *Copier) attemptCopy(ctx context.Context, cp *copies.Copy, progress *copies.Progress) error {
	publishers := make([]peer.ID, len(cp.Parts))
	for i, p := range cp.Parts {
		publishers[i] = p.Publisher
	}
	if err := c.inheritSilence(ctx, cp.Find, publishers); err != nil {
		return err
	}
	if err := c.client.Run(ctx, cp, progress); err != nil {
		return err
	}
	return c.Finish(ctx, cp)
}

// hasOtherSource reports whether another pool member could replace the source indexer of cp, because it stores all the
// content being copied.
func (c *Copier) hasOtherSource(ctx context.Context, cp *copies.Copy) bool {
	all, _ := c.AskMembers(ctx, AskTimeout, cp.Parts)
	return slices.ContainsFunc(all, func(s Source) bool { return s.ID != cp.From && len(s.Parts) == len(cp.Parts) })
}

// Finish ends the transfers of a completed copy.
func (c *Copier) Finish(ctx context.Context, cp *copies.Copy) error {
	taken := make(map[peer.ID]uint64)
	for _, p := range cp.Parts {
		if c.requestEnded(p) {
			continue
		}
		if err := c.bulk().Filled(p.Publisher, p.Top, p.ChainPart, p.Since.Ad, uint64(p.Since.Pos)); err != nil {
			return err
		}
		if p.OnlyLeft && !c.hasOffChainOf(p) {
			taken[p.Publisher] = p.Left
		}
		if p.Behind { // the source indexer may have missed removals, so sync with the publisher
			c.cfg.Liveness.Sync(peer.AddrInfo{ID: p.Publisher})
		}
	}
	c.cfg.Log.Info("finished copying content", "from", cp.From, "publishers", len(cp.Parts))
	if len(taken) > 0 {
		// If this acknowledgement fails, the assigner requests the copy again.
		if err := c.client.Acknowledge(ctx, cp.Find, taken); err != nil {
			c.cfg.Log.Warn("cannot notify the source indexer that its content was copied", "from", cp.From, "err", err)
		}
	}
	return nil
}
