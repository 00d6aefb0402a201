package roles

import (
	"errors"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// SkipAhead implements storeapi.Spans.
func (c Fills) SkipAhead(publisher peer.ID, to storeapi.ReadPoint, at time.Time) error {
	o := takeoverAt(publisher, to, at)
	if err := o.check(); err != nil {
		return err
	}
	var runs []Run
	var epoch rows.Position
	err := c.s.ReadSnapshot("find the content beyond the checkpoint of", publisher, func(r engine.Reader) error {
		w, _, err := engine.Get[rows.Progress](r, publisher)
		end, known, endErr := engine.GetRow(r, c.s.KeySecret.LedgerKey(to.Ad), rows.Decode[rows.Ledger])
		if err := errors.Join(err, endErr); err != nil {
			return err
		}
		if !known || end.Pos <= w.Epoch {
			end.Pos = rows.MaxPosition
		}
		epoch = w.Epoch
		runs, _, err = largestRuns(c.s, r, publisher, end.Pos)
		return err
	})
	if err != nil {
		return err
	}
	return On(c.s).extendRanges("skip ahead in", []peer.ID{publisher}, func(t *state.Tx, _ int) error {
		p := t.Publisher(publisher)
		switch w := p.Revisit; {
		case p.Assignment.Role != rows.RoleOwner:
			return engine.ErrNotFound
		case w.Fill || w.All || p.Progress.Epoch != epoch:
			return storeapi.ErrChainBusy
		}
		if p.Progress.Multihashes == 0 {
			runs = nil
		}
		return skipAhead(t, withRuns(p, runs, t.Stand(publisher)), o)
	})[0]
}

// skipAhead implements SkipAhead. a is the owner's assignment, with the spans that it keeps.
func skipAhead(t *state.Tx, a rows.Assignment, o Takeover) error {
	pub, stand, isEmpty := a.Publisher, t.Stand(a.Publisher), t.Progress(a.Publisher).Multihashes == 0
	entry, known, err := chains.LedgerEntry(t, pub, o.Mark.Ad)
	if err != nil {
		return err
	}
	if known && entry.Pos <= stand.Pos {
		return engine.ErrStop
	}
	a = closedAt(a, stand)
	if !known || t.Revisit(pub).Skipped {
		// This is a handoff from the store to itself. Without content, it has missed no removal that concerns it.
		if isEmpty {
			if err := resetProgress(t, pub); err != nil {
				return err
			}
		} else if known {
			return storeapi.ErrChainBusy
		}
		o.From, a.Role = a.Continued, rows.RoleHolder
		return errors.Join(t.Assign(a), takeOver(t, o))
	}
	scans, err := chains.ListScans(t.Batch, pub, t.Progress(pub))
	if err != nil {
		return err
	}
	to := rows.AdRef{Ad: o.Mark.Ad, Pos: entry.Pos}
	followsContent := func(scan rows.Scan) bool {
		precedes := func(s rows.Span) bool { return s.First < scan.Pos }
		return scan.Pos < to.Pos && (len(a.Ranges) > 0 || slices.ContainsFunc(a.Spans, precedes))
	}
	if slices.ContainsFunc(scans, followsContent) {
		unread := rows.Revisit{Follow: true, Since: to, Until: rows.AdRef{Ad: stand.Ad, Pos: stand.Pos}}
		if err := chains.NoteRevisit(t, pub, unread); err != nil {
			return err
		}
	}
	a.Time = o.Time
	return errors.Join(t.Assign(a.WithRange(rows.Range{From: to.Ad}, to.Pos)), chains.JumpMark(t, pub, to, o.Height, o.Place))
}

// takeoverAt returns the Takeover that continues a chain from the given point.
func takeoverAt(publisher peer.ID, from storeapi.ReadPoint, at time.Time) Takeover {
	return Takeover{
		Publisher: publisher, Time: at, Mark: rows.AdRef{Ad: from.Ad, Pos: resetStride},
		Height: from.Height, Place: rows.Place{Chain: from.Chain, Height: from.ChainHeight},
	}
}
