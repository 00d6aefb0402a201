package records

import (
	"bytes"
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file has the changes with which package convert imports records, and gives old records the form that items.go expects.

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
		clearMetadata(t, &rec)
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

// Import creates or updates a record of an import, and returns the ID to use in its postings. pos is the position of the publisher's
// checkpoint, or 1 if it has none.
func Import(t *state.Tx, publisher peer.ID, body *facts.Body, pos rows.Position) (id uint64, isNew bool, err error) {
	id, rec, err := ensureRecord(t, publisher, body, pos)
	if err != nil || rec.Held() && bytes.Equal(rec.Metadata, body.Metadata) {
		return id, false, err
	}
	isNew = !rec.Held()
	setMetadata(t, &rec, rows.Register{Publisher: publisher, Pos: pos}, body.Metadata)
	return id, isNew, writeRecord(t, id, rec)
}

// CountImported sets the number of postings of a record that Import has created, unless it is set already.
func CountImported(t *state.Tx, id, postings uint64) error {
	rec, found, err := recordOf(t, id)
	if err != nil || !found || rec.Own.Postings > 0 {
		return err
	}
	rec.Own.Postings = postings
	t.Totals.Postings += postings
	t.ChangeProgress(rec.Publisher).Multihashes += postings
	return writeRecord(t, id, rec)
}
