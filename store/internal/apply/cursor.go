package apply

import (
	"fmt"
	"slices"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Cursors let a large ad resume after a crash. PutTo writes one row per uncommitted ad, which records how many
// of its entries have been put. The log orders rows and postings together, so a cursor never survives a crash
// without the postings that precede it.

// PutTo is like Put, but also stores the given cursor, an opaque resume point within the ad. If the ad is restarted
// after an error or a crash, Plan returns the last cursor that survived, and the caller needs to put only the entries
// after that cursor.
func (w *AdWriter) PutTo(mhs []multihash.Multihash, cursor []byte) error {
	if len(cursor) > rows.MaxCursorBytes {
		return fmt.Errorf("cursor of %d bytes: %w", len(cursor), rows.ErrInvalid)
	}
	if err := w.Put(mhs); err != nil || w.generation.ID == 0 {
		return err
	}
	if err := w.enter(); err != nil {
		return err
	}
	defer w.s.Exit()
	row := rows.Cursor{Ad: w.ad.Ad, ID: w.generation.ID, First: w.generation.First, Puts: w.generation.Count, Cursor: cursor}
	_, err := w.s.Update(func(t *state.Tx) error {
		known, err := chains.SetCursor(t, w.ad.Publisher, w.ad.Pos, row)
		if err == nil && !known && w.resumable {
			return engine.ErrConflict
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("save the progress of ad %s: %w", w.ad.Ad, err)
	}
	w.resumable = true
	return nil
}

func resume(t *state.Tx, w *AdWriter) ([]byte, error) {
	if t.Cursors() == 0 { // fast path: only large ads store a resume point, so usually there is none
		return nil, nil
	}
	row, ok, err := engine.GetRow(t.Batch, rows.PeerPosKey(rows.PrefixCursor, w.ad.Publisher, w.ad.Pos), rows.Decode[rows.Cursor])
	if err != nil || !ok || !row.Ad.Equals(w.ad.Ad) {
		return nil, err
	}
	id, rec, err := records.Record(t, w.ad.Provider, w.ad.ContextID)
	if err != nil || id == 0 {
		return nil, err
	}
	pub, err := t.Number(w.ad.Publisher)
	if err != nil {
		return nil, err
	}
	gen, ok, err := records.Generation(t, id, rec, pub, row.First)
	if err != nil || !ok || gen.ID != row.ID || gen.Last < w.ad.Pos {
		return nil, err
	}
	w.prepared, w.resumable = true, true
	w.generation.ID, w.generation.First, w.generation.Count = row.ID, row.First, row.Puts
	return slices.Clone(row.Cursor), nil
}
