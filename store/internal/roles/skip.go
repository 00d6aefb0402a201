package roles

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// SkipAhead moves the checkpoint of an owned publisher to that of another store. The open range ends at the old checkpoint, a new one
// starts, and the content in between becomes spans. The store still requests the removals that it may have missed.
//
// order compares the new checkpoint with the store's Landmarks. If the store needs it and it is inconclusive, the error is ErrUnplaced.
func (c Fills) SkipAhead(publisher peer.ID, to exchange.ReadPoint, order exchange.Order, at time.Time) error {
	if err := c.s.CheckRanges(); err != nil {
		return err
	}
	o := takeoverAt(publisher, to, at)
	if err := o.check(); err != nil {
		return err
	}
	var end, epoch rows.Position
	err := c.s.Change("place the new checkpoint of", publisher, func(t *state.Tx) (err error) {
		if err := checkMaySkip(t.Publisher(publisher)); err != nil {
			return err
		}
		epoch = t.Progress(publisher).Epoch
		end, err = checkpointPosition(t, publisher, to.Ad, order)
		return err
	})
	if err != nil {
		return err
	}
	var runs []Run
	err = c.s.ReadSnapshot("find the content beyond the checkpoint of", publisher, func(r engine.Reader) (err error) {
		runs, _, err = largestRuns(c.s, r, publisher, cmp.Or(end, rows.MaxPosition))
		return err
	})
	if err != nil {
		return err
	}
	return On(c.s).extendRanges("skip ahead in", []peer.ID{publisher}, func(t *state.Tx, _ int) error {
		p := t.Publisher(publisher)
		if err := checkMaySkip(p); err != nil || p.Progress.Epoch != epoch {
			return cmp.Or(err, exchange.ErrChainBusy)
		}
		if p.Progress.Multihashes == 0 {
			runs = nil
		}
		if o.Spans, err = loansAfter(t, publisher, order); err != nil {
			return err
		}
		return skipAhead(t, withRuns(p, runs, t.Stand(publisher)), o, end)
	})[0]
}

// loansAfter returns the borrowed ranges that are known to follow the ad whose order other stores have reported. If a skip starts a new
// epoch, the owner must borrow them again, or it would store their content a second time.
func loansAfter(t *state.Tx, pub peer.ID, order exchange.Order) (ranges []rows.Range, _ error) {
	scans, err := chains.ListScans(t.Batch, pub, t.Progress(pub))
	for _, l := range t.Publisher(pub).Assignment.Loans {
		separates := func(scan rows.Scan) bool { return scan.Pos < l.First && slices.Contains(order.Newer, scan.Next) }
		if slices.ContainsFunc(scans, separates) {
			ranges = append(ranges, l.Range)
		}
	}
	return ranges, err
}

func checkMaySkip(p *state.Publisher) error {
	switch {
	case p.Assignment.Role != rows.RoleOwner:
		return engine.ErrNotFound
	case p.Requests.Fill != nil || p.Requests.All != nil:
		return exchange.ErrChainBusy
	}
	return nil
}

// checkpointPosition returns the position of the ad to which an owner skips. It returns 0 if the ad is unknown and the owner can safely
// start a new epoch at that ad.
//
// A new epoch is not safe for an owner with content beyond its checkpoint. The owner would read those ads again, at positions above
// all of its content, so each removal among them would also delete content that is newer than the removal.
func checkpointPosition(t *state.Tx, pub peer.ID, ad cid.Cid, order exchange.Order) (rows.Position, error) {
	entry, known, err := chains.LedgerEntry(t, pub, ad)
	if err != nil || known {
		return entry.Pos, err
	}
	p := t.Publisher(pub)
	isBeyond := func(s rows.Span) bool { return s.Last > p.Progress.Mark.Pos }
	if p.Progress.Multihashes == 0 || p.Progress.Above == 0 && !slices.ContainsFunc(p.Assignment.Spans, isBeyond) {
		return 0, nil
	}
	return positionUnread(t, pub, ad, order)
}

// skipAhead implements SkipAhead. The parameter a is the owner's assignment, including the spans that the owner keeps. pos is the result
// of checkpointPosition.
func skipAhead(t *state.Tx, a rows.Assignment, o Takeover, pos rows.Position) error {
	pub, reported, isEmpty := a.Publisher, t.Stand(a.Publisher), t.Progress(a.Publisher).Multihashes == 0
	known := pos != 0
	if known && pos <= reported.Pos {
		return engine.ErrStop
	}
	a = chains.ClosedAt(a, reported, t.Progress(pub).Epoch)
	w := t.Requests(pub)
	lacksOnlyContent := w.Skipped != nil && w.Follow == nil
	if known && lacksOnlyContent && !isEmpty {
		// The store has applied the removals among the ads that it has skipped, so only their content is missing. Stop requesting that
		// content from the publisher. The pool will have the missing range copied.
		at := rows.Stand{Ad: o.Mark.Ad, Pos: pos, Height: o.Height}
		if err := chains.AbandonSkipped(t, pub, at); err != nil {
			return err
		}
		if pos <= t.Progress(pub).Mark.Pos {
			a.Time = o.Time
			return t.Assign(chains.Settled(a.WithRange(rows.Range{From: at.Ad}, pos), t.Stand(pub).Pos, t.Progress(pub).Epoch))
		}
	} else if !known || w.Skipped != nil {
		// Skip ahead as if the store took the publisher over from itself. A takeover normally requests the removals in the ads that it
		// jumps over. A store without content does not need those removals, so it first resets its progress.
		if isEmpty {
			if err := resetProgress(t, pub); err != nil {
				return err
			}
		} else if known {
			return exchange.ErrChainBusy
		}
		o.From, a.Role = a.Continued, rows.RoleHolder
		return errors.Join(t.Assign(a), takeOver(t, o))
	}
	scans, err := chains.ListScans(t.Batch, pub, t.Progress(pub))
	if err != nil {
		return err
	}
	to := rows.AdRef{Ad: o.Mark.Ad, Pos: pos}
	followsContent := func(scan rows.Scan) bool {
		precedes := func(s rows.Span) bool { return s.First < scan.Pos }
		return scan.Pos <= to.Pos && (len(a.Ranges) > 0 || slices.ContainsFunc(a.Spans, precedes))
	}
	if slices.ContainsFunc(scans, followsContent) {
		unread := rows.RequestFollow(to, rows.AdRef{Ad: reported.Ad, Pos: reported.Pos})
		if err := chains.AddRequests(t, pub, unread); err != nil {
			return err
		}
	}
	if err := chains.LedgerIfUnknown(t, pub, to, rows.MarkedDone); err != nil {
		return err
	}
	a.Time = o.Time
	return errors.Join(t.Assign(a.WithRange(rows.Range{From: to.Ad}, to.Pos)), chains.JumpMark(t, pub, to, o.Height, o.Place))
}

// takeoverAt returns the Takeover that continues a chain from the given point.
func takeoverAt(publisher peer.ID, from exchange.ReadPoint, at time.Time) Takeover {
	return Takeover{
		Publisher: publisher, Time: at, Mark: rows.AdRef{Ad: from.Ad, Pos: resetStride},
		Height: from.Height, Place: rows.Place{Chain: from.Chain, Height: from.ChainHeight},
	}
}
