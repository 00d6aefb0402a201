package chains

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A task finishes moves of marks that are too long for one change, or waited for a walk.
// State.Moving has their publishers.

// finishLater has the task move a publisher's mark on. The caller holds State.Mu.
func finishLater(s *state.State, pub peer.ID) {
	s.Moving[pub] = true
	s.Moves.Soon()
}

// ResumeMoves finds the moves that a crash has interrupted.
func ResumeMoves(s *state.State) error {
	s.Moving = make(map[peer.ID]bool)
	return s.Read(func(t *state.Tx) (errs error) {
		for pub := range s.Publishers {
			_, more, err := nextAbove(t, pub)
			if errs = errors.Join(errs, err); more {
				finishLater(s, pub)
			}
		}
		return errs
	})
}

// MoveMarks finishes the moves of marks.
func MoveMarks(ctx context.Context, s *state.State) error {
	var errs []error
	s.Mu.Lock()
	marks := slices.Collect(maps.Keys(s.Moving))
	s.Mu.Unlock()
	for _, pub := range marks {
		for more := true; more; {
			if err := errors.Join(ctx.Err(), s.Disk.Err()); err != nil {
				return err
			}
			_, err := s.Update(func(t *state.Tx) error {
				t.After(func() { delete(s.Moving, pub) })
				err := advanceOnce(t, pub)
				t.After(func() { more = s.Moving[pub] })
				return err
			})
			if err != nil {
				errs, more = append(errs, fmt.Errorf("move mark of %s: %w", pub, err)), false
			}
		}
	}
	if len(marks) > 0 {
		s.SyncSoon() // finished work probably waits for the new mark to be durable
	}
	return errors.Join(errs...)
}

// advanceOnce moves a mark on over at most moveRows rows.
func advanceOnce(t *state.Tx, pub peer.ID) error {
	next, ok, err := nextAbove(t, pub)
	if err != nil || !ok {
		return err
	}
	if err := errors.Join(markPasses(t, pub, next), moveMark(t, pub, next, time.Now())); err != nil {
		return err
	}
	t.After(func() { finishLater(t.State, pub) }) // there may be more
	return nil
}

// nextAbove returns an ad done above the mark to which the mark can move now: the lowest one, or
// the first of a branch that had to wait. For that it looks at the newest moveRows ads.
func nextAbove(t *state.Tx, pub peer.ID) (next rows.AdRef, ok bool, err error) {
	w := t.Progress(pub)
	if w.Above == 0 {
		return next, false, nil
	}
	refs, err := list(t.Batch, rows.PrefixAbove, pub, w.Mark.Pos, 1)
	if err != nil {
		return next, false, err
	}
	newest, err := collect(engine.ScanBack, t.Batch, rows.PeerPosKey(rows.PrefixAbove, pub, w.Mark.Pos+1), rows.KeyEnd(rows.PeerKey(rows.PrefixAbove, pub)), moveRows, rows.DecodeAd)
	refs = append(refs, newest...)
	for i := 0; i < len(refs) && !ok && err == nil; i++ {
		if next = refs[i].AdRef; i == 0 || i+1 < len(refs) && !next.Prev.Equals(refs[i+1].Ad) {
			ok, err = isNext(t, pub, next)
		}
	}
	return next, ok && err == nil, err
}
