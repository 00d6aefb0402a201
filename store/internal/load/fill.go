package load

import (
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// A store can backfill the older part of a publisher's chain by copying it from another store (FillByCopy). The newest
// ad that the backfill requests is called the top. The source store must have a contiguous part of the chain that ends
// at the top, and reports where that part starts. If there are still older ads, the backfill continues with them:
//
//	target, before                 ├──────► growing    the top is the ad after which the range starts
//	source          ├─────────────────────┤            everything up to the top is copied
//	target, after   ├──────────────┼──────► growing    the start of the copied part is the next top
//
// The copy must not restore removed content. The source has applied the removals up to its own progress mark, and the
// target remembers all removals that it applies after the request was made. If the source's mark was behind the
// target's mark when the request was made, the target reapplies the removals and updates between the two marks (see
// Revisit.Follow).

// FillLeft implements bulk.Store.
func (c Store) FillLeft(publisher peer.ID) error {
	return c.s.AdministerPeer("fill", publisher, func(t *state.Tx) error {
		w := t.Progress(publisher)
		if t.Publisher(publisher).Assignment.Role != rows.RoleOwner || !w.Mark.Ad.Defined() || t.Revisit(publisher).Fill {
			return engine.ErrStop
		}
		return chains.NoteRevisit(t, publisher, rows.Revisit{Fill: true, Copied: true, Top: rows.AdRef{Ad: w.Mark.Ad, Pos: w.Epoch + 2}})
	})
}

// LeftElsewhere implements bulk.Store.
func (c Store) LeftElsewhere(publisher peer.ID, to uint64) error {
	return c.s.AdministerPeer("record another replica of", publisher, func(t *state.Tx) error {
		if t.Publisher(publisher).Runs.LeftTo() == 0 {
			return engine.ErrStop
		}
		known := t.ChangePublisher(publisher)
		known.Runs = known.Runs.ForgetLeft(rows.Position(to))
		return nil
	})
}

// Filled implements bulk.Store.
func (c Store) Filled(publisher peer.ID, top cid.Cid, p bulk.ChainPart, since cid.Cid, at uint64) error {
	return c.s.AdministerPeer("fill", publisher, func(t *state.Tx) error {
		a, w := t.Publisher(publisher).Assignment, t.Revisit(publisher)
		if a.Role != rows.RoleOwner || !w.Fill || !w.Copied || !w.Top.Ad.Equals(top) {
			return engine.ErrStop
		}
		a = a.Filled(p.From)
		w.Fill, w.Top = false, rows.AdRef{}
		w.Number++
		if !a.Whole() {
			epoch, at := t.Progress(publisher).Epoch, t.Revisit(publisher).Top.Pos
			a.Tail = epoch + (at-epoch)/4*3 // reserve positions for the ads of the copied part
			if p.From.Defined() && !a.Run()[0].From.Equals(p.From) {
				a.Tail = 0 // the copy has reached a range that this store already had, so look up the position
				tail, err := positionOf(t, a, p.From)
				if err != nil {
					return err
				}
				a.Tail = min(tail, at)
			}
			w.Fill, w.Top = true, rows.AdRef{Ad: a.Run()[0].From, Pos: max(a.Tail, epoch+2)}
		}
		if p.Left > 0 {
			if len(p.LeftNames) == 0 {
				p.LeftNames = [][16]byte{{}}
			}
			known := t.ChangePublisher(publisher)
			known.Runs = known.Runs.WithLeft(namesOf[rows.ChainID](p.LeftNames))
		}
		if err := t.SetRevisit(publisher, w); err != nil {
			return err
		}
		if p.Behind && since.Defined() {
			between := rows.Revisit{Follow: true, Since: rows.AdRef{Ad: since, Pos: rows.Position(at)}, Until: rows.AdRef{Ad: p.Mark}}
			if err := chains.NoteRevisit(t, publisher, between); err != nil {
				return err
			}
		}
		return t.Assign(a)
	})
}

// FillByCopy implements bulk.Store.
func (c Store) FillByCopy(publisher peer.ID, top cid.Cid, copied bool) error {
	return c.s.Change("choose backfill source for the chain of", publisher, func(t *state.Tx) error {
		w := t.Revisit(publisher)
		if !w.Fill || !w.Top.Ad.Equals(top) || w.Copied == copied {
			return nil
		}
		w.Copied, w.Walked = copied, false
		w.Number++
		return t.SetRevisit(publisher, w)
	})
}

// AddLedger implements bulk.Store.
func (c Store) AddLedger(entries []bulk.LedgerRow) error {
	if len(entries) == 0 {
		return nil
	}
	return c.s.Change("copy ledger of", entries[0].Publisher, func(t *state.Tx) error {
		for _, e := range entries {
			key := append([]byte{rows.PrefixLedger}, e.Key...)
			if e.Publisher == rows.Imported {
				if err := addImported(t, key); err != nil {
					return err
				}
				continue
			}
			top := t.Revisit(e.Publisher)
			if !top.Fill || !top.Copied {
				continue
			}
			n, err := t.MakeNumber(e.Publisher)
			if err != nil {
				return err
			}
			w, by, known, err := chains.LedgerAt(t, key)
			if err != nil {
				return err
			}
			pos := top.Top.Pos - 1
			lackedContent := w.Verdict == rows.MarkedDone || w.Verdict == rows.SkippedFrozen
			switch {
			case known && lackedContent && by == e.Publisher:
				pos = w.Pos
			case known:
				continue
			}
			w = rows.Ledger{Publisher: n, Pos: pos, Verdict: rows.Verdict(e.Verdict), Time: e.Time, Reason: rows.CutReason(e.Reason)}
			if err := t.Set(key, rows.Encode(&w)); err != nil {
				return err
			}
		}
		return nil
	})
}

// addImported copies the ledger entry of an imported advertisement, unless this store already has an entry for the
// advertisement.
func addImported(t *state.Tx, key []byte) error {
	_, _, known, err := chains.LedgerAt(t, key)
	if err != nil || known {
		return err
	}
	return chains.NoteImported(t, key)
}
