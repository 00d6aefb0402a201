package records

import (
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Change is the effect of one ad on the rows.
type Change struct {
	*state.Tx
	Ad      Ad
	pub     uint32 // number of the ad's publisher; 0: the ad is about no record
	ID      uint64 // of rec; 0: there is none yet
	Rec     rows.Record
	Again   bool // at or below the mark: applied a second time
	gone    bool // a removal of its record newer than the ad was applied
	Counted bool // its postings are in the counts already
}

// Written are the multihashes that an ad's writer has put.
type Written struct {
	ID    uint64        // record ID of the generation that it joined
	First rows.Position // the generation's first position
	Count uint64        // distinct multihashes
}

// LoadRecord reads the record the ad is about.
func (c *Change) LoadRecord(w Written) (err error) {
	if CheckRecord(c.Ad) != nil { // the writer has checked that the ad touches no record
		return nil
	}
	if c.pub, err = c.MakeNumber(c.Ad.Publisher); err != nil {
		return err
	}
	c.ID, c.Rec, err = recordOfWriter(c.Tx, c.Ad, w)
	c.gone = c.Ad.Pos <= c.Rec.SeenList.Of(c.Ad.Publisher).Removed
	return err
}

// ChangeRecord applies an ad to its record.
func (c *Change) ChangeRecord(w Written, e Effect) error {
	if c.pub == 0 || (e.Kind == EffectNone && c.ID == 0) {
		return nil
	}
	if e.Kind != EffectContent && c.ID != 0 {
		if err := c.dropAttempt(); err != nil {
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
	case e.Kind == EffectRemove:
		return c.remove()
	case c.gone:
		return nil
	}
	if e.Kind == EffectContent && w.ID != 0 {
		if err := c.keepGeneration(w); err != nil {
			return err
		}
	}
	rec := &c.Rec
	if e.Verdict != rows.Applied && !rec.Held() {
		return nil
	}
	if rec.Accepts(c.Ad.Publisher, c.Ad.Pos, c.Again) {
		setMetadata(c.Tx, rec, c.Ad)
	}
	rec.Note(c.Ad.Publisher, c.Ad.Pos)
	return nil
}

// keepGeneration checks that the generation of the ad's multihashes is still there, and counts
// them.
func (c *Change) keepGeneration(w Written) error {
	gen, ok, err := Generation(c.Tx, c.ID, c.Rec, c.pub, w.First)
	if err != nil {
		return err
	}
	if !ok || gen.ID != w.ID {
		return engine.ErrConflict
	}
	// A generation made for this ad alone that counts nothing is new, also if
	// the ad was applied before.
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

// dropAttempt ends the generation that only this ad has put into, if an
// earlier attempt at it left one behind.
func (c *Change) dropAttempt() error {
	gen, ok, err := Generation(c.Tx, c.ID, c.Rec, c.pub, c.Ad.Pos)
	if err != nil || !ok || gen.Last != c.Ad.Pos {
		return err
	}
	return endGeneration(c.Tx, c.ID, &c.Rec, gen)
}

func (c *Change) remove() error {
	pub, pos, rec := c.Ad.Publisher, c.Ad.Pos, &c.Rec
	own := rec.SeenList.Of(pub)
	newest := !c.Again && pos >= own.Last && !(rec.Publisher == pub && rec.Pos > pos)

	err := Generations(c.Batch, c.ID, *rec, func(gen rows.Generation) error {
		if (gen.Publisher == c.pub && gen.Last < pos) || (gen.Publisher != c.pub && newest) {
			return endGeneration(c.Tx, c.ID, rec, gen)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if (rec.Publisher == pub && rec.Pos <= pos) || (rec.Publisher != pub && newest) {
		setMetadata(c.Tx, rec, Ad{})
	}
	if newest {
		for i := range rec.SeenList {
			rec.SeenList[i].Removed = rec.SeenList[i].Last
		}
	}
	own.Last, own.Removed = max(own.Last, pos), max(own.Removed, pos)
	rec.SeenList.Set(own)
	return c.removeExtended()
}

// setRecord writes the record's row, or deletes an empty one.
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
		if err := noteRemoval(c.Tx, c.ID); err != nil {
			return err
		}
	}
	return writeRecord(c.Tx, c.ID, c.Rec)
}

// OnlyHeld is the part of an effect on records, providers and extended sets that the store has.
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
