package chains

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A publisher's checkpoint normally advances in the transaction that completes an ad. A background task advances it in two other cases:
// if there are too many processed ads for one transaction, and if the checkpoint had to wait for an unfinished chain walk. A transaction
// schedules the task with Tx.ScheduleMove.

// ResumeMoves finds the checkpoints that were still advancing when the process crashed, and schedules the background task to advance them
// further.
func ResumeMoves(s *state.State) error {
	return s.ResetMoves(func(t *state.Tx, pub peer.ID) (bool, error) {
		_, ok, err := nextAbove(t, pub)
		return ok, err
	})
}

// MoveMarks is the background task that advances publishers' checkpoints, as requested by Tx.ScheduleMove.
func MoveMarks(ctx context.Context, s *state.State) error {
	var errs []error
	marks := s.ScheduledMoves()
	for _, pub := range marks {
		for more := true; more; {
			if err := errors.Join(ctx.Err(), s.Disk.Err()); err != nil {
				return err
			}
			var err error
			more, err = s.RunMove(pub, advanceOnce)
			if err != nil {
				errs = append(errs, fmt.Errorf("move mark of %s: %w", pub, err))
			}
		}
	}
	if len(marks) > 0 {
		s.SyncSoon() // a caller is probably waiting for the new checkpoint to become durable
	}
	return errors.Join(errs...)
}

// advanceOnce advances a checkpoint over at most maxAdsPerMove processed ads.
func advanceOnce(t *state.Tx, pub peer.ID) error {
	next, ok, err := nextAbove(t, pub)
	if err != nil || !ok {
		return err
	}
	if err := errors.Join(advanceHeight(t, pub, next), moveCheckpoint(t, pub, next, time.Now())); err != nil {
		return err
	}
	t.ScheduleMove(pub) // the checkpoint may be able to advance further
	return nil
}

// nextAbove returns a processed ad to which the checkpoint can advance now. This is either the oldest processed ad beyond the checkpoint,
// or the first ad of a new branch to which the checkpoint could not move earlier. Only the newest maxAdsPerMove processed ads are
// searched for the start of a branch.
func nextAbove(t *state.Tx, pub peer.ID) (next rows.AdRef, ok bool, err error) {
	w := t.Progress(pub)
	if w.Above == 0 {
		return next, false, nil
	}
	lowest, err := ListRefs(t.Batch, rows.PrefixAbove, pub, w.Mark.Pos, 1)
	if err != nil || len(lowest) == 0 {
		return next, false, err
	}
	if ok, err = isNext(t, pub, lowest[0]); ok || err != nil {
		return lowest[0], err == nil, err
	}
	newest, err := collectRows(engine.ScanBack, t.Batch, rows.PeerPosKey(rows.PrefixAbove, pub, w.Mark.Pos+1),
		rows.KeyEnd(rows.PeerKey(rows.PrefixAbove, pub)), maxAdsPerMove, decodeRef)
	for i := 0; i+1 < len(newest) && !ok && err == nil; i++ {
		if next = newest[i]; !next.Prev.Equals(newest[i+1].Ad) {
			ok, err = isNext(t, pub, next)
		}
	}
	return next, ok && err == nil, err
}
