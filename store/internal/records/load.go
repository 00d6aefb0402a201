package records

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Load creates a record for a bulk load, and returns the ID to use for its postings. It is idempotent: if an earlier
// call has already loaded the record, Load returns the same ID, with created set to false. The ID is 0 if a newer ad
// has removed the record, or if the backfill that the record belongs to is no longer requested.
//
// The record is treated as if a single old ad had written it. If the publisher has a backfill request, that ad has the
// position of the newest requested ad (rows.FillRequest.Top). Otherwise it has the position of the publisher's progress mark.
// Newer ads therefore take precedence, whether they are applied before or after the load.
func Load(t *state.Tx, r exchange.LoadRecord) (id uint64, created bool, err error) {
	requests := t.Requests(r.Publisher)
	if r.Top.Defined() && !requests.IsCopyingTo(r.Top) {
		return 0, false, nil
	}
	if !t.Takes(r.Publisher) && !(r.Top.Defined() && t.Fills(r.Publisher)) {
		return 0, false, fmt.Errorf("load records of %s: %w", r.Publisher, engine.ErrFrozen)
	}
	w := t.Progress(r.Publisher)
	ad := Ad{Publisher: r.Publisher, Provider: r.Provider, ContextID: r.ContextID, Metadata: r.Metadata}
	ad.Pos = max(w.Mark.Pos, w.Epoch, 1)
	if requests.Fill != nil {
		ad.Pos = requests.Fill.Top.Pos
	}
	if err := errors.Join(rows.CheckPeer("publisher", r.Publisher), CheckRecord(ad)); err != nil {
		return 0, false, err
	}
	recID, rec, err := Record(t, ad.Provider, ad.ContextID)
	if err != nil || max(ad.Pos, rows.Position(r.RemovalsApplied)) < rec.SeenList.Of(ad.Publisher).Removed {
		return 0, false, err
	}
	gen, created, err := joinGeneration(t, &recID, &rec, ad)
	if err != nil {
		return 0, false, err
	}
	if created && r.Multihashes > 0 {
		if err := setPostingCount(t, ad.Publisher, recID, &rec, gen, r.Multihashes); err != nil {
			return 0, false, err
		}
	}
	// Equal metadata still needs the position of the load. An older removal would otherwise clear it, and so hide the loaded content.
	same := rec.Publisher == ad.Publisher && rec.Pos >= ad.Pos && bytes.Equal(rec.Metadata, ad.Metadata)
	if same || !rec.Accepts(ad.Publisher, ad.Pos, true) {
		return gen.ID, created, nil
	}
	setMetadata(t, &rec, ad)
	return gen.ID, created, writeRecord(t, recID, rec)
}

// CountLoaded sets the posting count for an ID returned by Load, if the count was unknown when Load was called.
func CountLoaded(t *state.Tx, id, postings uint64) error {
	recID, _, known, err := resolveID(t.Batch, id)
	if err != nil || !known { // the generation has been removed
		return err
	}
	rec, known, err := recordOf(t, recID)
	if err != nil || !known {
		return err
	}
	return Generations(t.Batch, recID, rec, func(gen rows.Generation) error {
		if gen.ID != id || gen.Postings > 0 {
			return nil
		}
		publisher, err := t.State.Peers.Name(t.Batch, gen.Publisher)
		return errors.Join(err, setPostingCount(t, publisher, recID, &rec, gen, postings))
	})
}

// setPostingCount sets the posting count of a generation whose count was zero, and adds the new count to the totals.
func setPostingCount(t *state.Tx, publisher peer.ID, recID uint64, rec *rows.Record, gen rows.Generation, postings uint64) error {
	gen.Postings = postings
	t.Totals.Postings += postings
	t.ChangeProgress(publisher).Multihashes += postings
	return setGeneration(t, recID, rec, gen)
}

// DropLoaded deletes those of a publisher's generations in a record that an unfinished copy has loaded. Unlike a removal, it leaves
// no tombstone, so the content can be loaded again.
func DropLoaded(t *state.Tx, id uint64, publisher peer.ID, loaded func(rows.Generation) bool) error {
	rec, ok, err := recordOf(t, id)
	if err != nil || !ok {
		return err
	}
	number, err := t.Number(publisher)
	if err != nil {
		return err
	}
	wroteMetadata := false
	err = Generations(t.Batch, id, rec, func(gen rows.Generation) error {
		if gen.Publisher != number || !loaded(gen) {
			return nil
		}
		wroteMetadata = rec.Publisher == publisher && rec.Pos == gen.Last
		w := t.ChangeProgress(publisher)
		w.Multihashes -= min(gen.Postings, w.Multihashes)
		return endGeneration(t, id, &rec, gen)
	})
	if err != nil {
		return err
	}
	if wroteMetadata && rec.Own.ID == 0 && rec.Others == 0 {
		setMetadata(t, &rec, Ad{})
	}
	if rec.Empty() {
		return dropRecord(t, id, rec)
	}
	if rec.OnlyRemembers() {
		if err := scheduleTombstoneCleanup(t, id); err != nil {
			return err
		}
	}
	return writeRecord(t, id, rec)
}
