package records

import (
	"slices"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Change applies the effect of one ad to the rows, within a transaction.
type Change struct {
	*state.Tx
	Ad         Ad
	pub        uint32 // peer number of the ad's publisher; 0 if the ad does not concern a record
	ID         uint64 // ID of the record in the Rec field; 0 if the record does not exist yet
	Rec        rows.Record
	Again      bool // the ad is at or below the progress mark, so it is being reprocessed
	superseded bool // a newer ad has already removed the record
	Counted    bool // the ad's postings are already included in the totals
	// Spared lists the spans whose content a removal must keep, although it has lower positions.
	Spared []rows.Span
}

// Written describes the multihashes that an AdWriter has stored with Put.
type Written struct {
	ID    uint64        // the record ID in the postings of these multihashes, which identifies their generation
	First rows.Position // position of the oldest ad in that generation
	Count uint64        // number of multihashes, deduplicated within each Put
}

// LoadRecord reads the record that the ad refers to.
func (c *Change) LoadRecord(w Written) (err error) {
	if CheckRecord(c.Ad) != nil {
		// An invalid ad affects no record. AdWriter has already verified that its effect is empty.
		return nil
	}
	if c.pub, err = c.MakeNumber(c.Ad.Publisher); err != nil {
		return err
	}
	c.ID, c.Rec, err = recordOfWriter(c.Tx, c.Ad, w)
	c.superseded = c.Ad.Pos <= c.Rec.SeenList.Of(c.Ad.Publisher).Removed
	return err
}

// ChangeRecord applies an ad to its record.
func (c *Change) ChangeRecord(w Written, e Effect) error {
	if c.pub == 0 || (e.Kind == EffectNone && c.ID == 0) {
		return nil
	}
	if e.Kind != EffectContent && c.ID != 0 {
		if err := c.dropAttempt(e); err != nil {
			return err
		}
	}
	if err := c.effect(w, e); err != nil {
		return err
	}
	return c.setRecord()
}

func (c *Change) effect(w Written, e Effect) error {
	switch {
	case e.Kind == EffectNone:
		return nil
	case e.Kind == EffectRemove && (c.Again || !c.superseded):
		// A superseded removal is skipped, because the newer one has already removed all that precedes it. After MoveRemoval, content at a
		// lower position can even be newer. A reprocessed removal always applies, because it may concern content that was copied since.
		return c.remove()
	case c.superseded:
		return nil
	}
	if e.Kind == EffectContent && w.ID != 0 {
		if err := c.countPostings(w); err != nil {
			return err
		}
	}
	rec := &c.Rec
	if !exchange.OutcomeOf(e.Verdict, e.Reason).CountsAsApplied() && !rec.Held() {
		return nil
	}
	if rec.Accepts(c.Ad.Publisher, c.Ad.Pos, c.Again) {
		setMetadata(c.Tx, rec, c.Ad)
	}
	rec.Note(c.Ad.Publisher, c.Ad.Pos)
	return nil
}

// countPostings adds the ad's multihashes to the posting counts. It returns ErrConflict if a removal has deleted those
// multihashes since they were put.
func (c *Change) countPostings(w Written) error {
	gen, ok, err := Generation(c.Tx, c.ID, c.Rec, c.pub, w.First)
	if err != nil {
		return err
	}
	if !ok || gen.ID != w.ID {
		return engine.ErrConflict
	}
	// Do not count the postings of a reprocessed ad twice. However, a generation that has only this ad and a count of
	// zero was just created. Its postings are new, and must be counted.
	if c.Counted && !(gen.First == gen.Last && gen.Postings == 0) {
		return nil
	}
	gen.Postings += w.Count
	c.Totals.Postings += w.Count
	if gen.ID == c.ID {
		c.Rec.Own = gen
		return nil
	}
	return setGeneration(c.Tx, c.ID, &c.Rec, gen)
}

// dropAttempt removes the postings that an earlier, uncommitted attempt at this ad left behind. Postings can be removed
// only as a whole generation (group with one record ID), so it does nothing if another ad is in the same generation.
// Nor does it remove the content of a copied range that ends at this ad, or committed content of an ad that is only skipped this time.
func (c *Change) dropAttempt(e Effect) error {
	gen, ok, err := Generation(c.Tx, c.ID, c.Rec, c.pub, c.Ad.Pos)
	if err != nil || !ok || gen.Last != c.Ad.Pos || c.Publisher(c.Ad.Publisher).CopyEndsAt(c.Ad.Pos) {
		return err
	}
	if isCommitted := gen.Postings > 0; isCommitted && e.Verdict != rows.Rejected {
		return nil
	}
	return endGeneration(c.Tx, c.ID, &c.Rec, gen)
}

func (c *Change) remove() error {
	pub, pos, rec := c.Ad.Publisher, c.Ad.Pos, &c.Rec
	own := rec.SeenList.Of(pub)
	newest := !c.Again && pos >= own.Last && !(rec.Publisher == pub && rec.Pos > pos)

	reused := false // a spared span has newer content of the record
	err := Generations(c.Batch, c.ID, *rec, func(gen rows.Generation) error {
		if gen.Publisher == c.pub && slices.ContainsFunc(c.Spared, func(s rows.Span) bool { return s.HasContentAt(gen.Last) }) {
			reused = true
			return nil
		}
		if (gen.Publisher == c.pub && gen.Last < pos) || (gen.Publisher != c.pub && newest) {
			return endGeneration(c.Tx, c.ID, rec, gen)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if !reused && (rec.Publisher == pub && rec.Pos <= pos || rec.Publisher != pub && newest) {
		setMetadata(c.Tx, rec, Ad{})
	}
	if newest {
		for i := range rec.SeenList {
			rec.SeenList[i].Removed = rec.SeenList[i].Last
		}
	}
	own.Last, own.Removed = max(own.Last, pos), max(own.Removed, pos)
	rec.SeenList.Set(own)
	if reused {
		return nil
	}
	return c.removeExtended()
}

// setRecord writes the record's row, or deletes the record if it is empty.
func (c *Change) setRecord() (err error) {
	c.Rec.Prune(c.Passed)
	switch {
	case c.Rec.Empty() && c.ID == 0:
		return nil
	case c.Rec.Empty():
		return dropRecord(c.Tx, c.ID, c.Rec)
	case c.ID == 0:
		if c.ID, err = newRecord(c.Tx, &c.Rec, c.Ad.Provider, c.Ad.ContextID); err != nil {
			return err
		}
	}
	if c.Rec.OnlyRemembers() {
		if err := scheduleTombstoneCleanup(c.Tx, c.ID); err != nil {
			return err
		}
	}
	return writeRecord(c.Tx, c.ID, c.Rec)
}

// OnlyHeld restricts an effect to the records, providers and extended provider sets that already exist in the store. If
// the ad would update a record or provider that does not exist, OnlyHeld changes the verdict to SkippedFrozen.
func (c *Change) OnlyHeld(e Effect) (Effect, error) {
	known, err := c.Has(rows.PeerKey(rows.PrefixProvider, c.Ad.Provider))
	if err != nil {
		return e, err
	}
	if !known {
		e.Provider = nil
	}
	if e.Verdict == rows.Applied && (e.Kind == EffectMetadata && !c.Rec.Held() || e.Kind == EffectNone && !known) {
		e.Verdict = rows.SkippedFrozen
	}
	if e.Provider == nil || e.Provider.Extended == nil || len(c.Ad.ContextID) == 0 || c.Rec.Held() {
		return e, nil
	}
	if known, err = c.Has(rows.ContextKey(rows.PrefixExtended, c.Ad.Provider, c.Ad.ContextID)); err != nil || known {
		return e, err
	}
	u := *e.Provider
	u.Extended, e.Provider = nil, &u
	return e, nil
}
