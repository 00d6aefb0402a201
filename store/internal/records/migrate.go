package records

import (
	"context"
	"errors"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file has the changes with which package convert gives old records the form that items.go expects.

// FinishSweep deletes the records of removed providers now, instead of in the background.
func FinishSweep(ctx context.Context, s *state.State) error { return sweepRemoved(ctx, s) }

// ScheduleCompaction makes the background task compact the rows, as after a reclaim pass. It must be called within SerializeReclaim.
func ScheduleCompaction(s *state.State, g *state.Garbage) error {
	_, err := s.Update(func(t *state.Tx) error { return setUncompacted(t, g, true) })
	return err
}

// DropGeneration removes a generation that has a row of its own, and lists its postings as garbage.
func DropGeneration(t *state.Tx, recID uint64, gen rows.Generation) error {
	rec, _, err := recordOf(t, recID)
	if err != nil {
		return err
	}
	return errors.Join(endGeneration(t, recID, &rec, gen), writeRecord(t, recID, rec))
}

// NormalizeRecord rewrites a record without its history and its positions. If keepOwn is false, it removes the generation that has the
// record's own ID. It deletes a record that is left without generations.
func NormalizeRecord(t *state.Tx, id uint64, rec rows.Record, keepOwn bool) error {
	if rec.Own.ID != 0 && !keepOwn {
		if err := endGeneration(t, id, &rec, rec.Own); err != nil {
			return err
		}
	}
	if rec.Own.ID == 0 && rec.Others == 0 {
		setMetadata(t, &rec, Ad{})
		return dropRecord(t, id, rec)
	}
	publisher, err := t.State.Peers.Name(t.Batch, rec.Writer)
	if err != nil {
		return err
	}
	rec.Register = rows.Register{Publisher: publisher, Pos: itemPosition}
	rec.Own.First, rec.Own.Last = itemPosition, itemPosition
	return writeRecord(t, id, rec)
}
