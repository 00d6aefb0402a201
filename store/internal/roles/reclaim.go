package roles

import (
	"fmt"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file drops and extends ranges without content; see roleops.Reclaim. It changes only old ranges and spans, on which neither the
// progress of the chain nor a handoff depends.

var errNotReclaimable = fmt.Errorf("the store does not have the range, or still needs it: %w", rows.ErrInvalid)

// MayReclaim reports whether DropRange and ExtendRange accept a range or span. The caller must determine whether it is empty.
func (c Fills) MayReclaim(publisher peer.ID, r exchange.Section) bool {
	_, ok := withoutRange(c.s.Known(publisher), rows.Range(r))
	return ok
}

// DropRange durably removes an empty range or span from the assignment. It deletes no content.
func (c Fills) DropRange(publisher peer.ID, r exchange.Section) error {
	return c.s.AdministerPeer("drop an empty range of", publisher, func(t *state.Tx) error {
		a, ok := withoutRange(t.Publisher(publisher), rows.Range(r))
		if !ok {
			return errNotReclaimable
		}
		return t.Assign(a)
	})
}

// ExtendRange durably moves the start of an empty range or span to an older advertisement. No content in between may be live.
func (c Fills) ExtendRange(publisher peer.ID, r exchange.Section, from cid.Cid) error {
	if err := rows.CheckRef(rows.AdRef{Ad: r.To, Prev: from, Pos: 1}); err != nil {
		return err
	}
	return c.s.AdministerPeer("extend an empty range of", publisher, func(t *state.Tx) error {
		t.RefuseViolations()
		p := t.Publisher(publisher)
		if _, ok := withoutRange(p, rows.Range(r)); !ok || from == r.To {
			return errNotReclaimable
		}
		a := p.Assignment
		if i := indexOfSpan(a, rows.Range(r)); i >= 0 {
			a.Spans = slices.Clone(a.Spans)
			a.Spans[i].From = from
		} else {
			a.Ranges = slices.Clone(a.Ranges)
			a.Ranges[slices.Index(a.Ranges, rows.Range(r))].From = from
		}
		return t.Assign(a)
	})
}

// withoutRange returns a publisher's assignment without one of its ranges or spans. ok is false if there is no such range, or if the store
// needs it even without content.
func withoutRange(p *state.Publisher, r rows.Range) (_ rows.Assignment, ok bool) {
	before, after := p.Assignment, p.Assignment
	if !hasRole(before) || len(before.Loans) > 0 || !p.Requests.IsEmpty() {
		return after, false
	}
	if _, isAbandoned := before.Abandoned(p.Runs)[r]; isAbandoned || before.IsRewind(slices.Index(before.Ranges, r)) {
		return after, false
	}
	if i := indexOfSpan(before, r); i >= 0 {
		after.Spans = slices.Delete(slices.Clone(before.Spans), i, i+1)
		return after, isOld(p, before.Spans[i]) && hasSameSlots(before, after, p.Progress.Epoch)
	}
	run := before.Run()
	i := slices.Index(before.Ranges[:len(before.Ranges)-len(run)], r)
	if i < 0 {
		return after, false
	}
	after.Ranges = slices.Delete(slices.Clone(before.Ranges), i, i+1)
	return after, len(after.Run()) == len(run)
}

func indexOfSpan(a rows.Assignment, r rows.Range) int {
	return slices.IndexFunc(a.Spans, func(s rows.Span) bool { return s.Range == r })
}

// isOld reports whether a span is older than the store's checkpoint. A next owner borrows only ranges beyond the checkpoint, so no
// handoff depends on such a span.
func isOld(p *state.Publisher, s rows.Span) bool {
	return s.Last <= p.Assignment.Tail || s.Filled && s.Last <= p.Progress.Mark.Pos
}

// hasSameSlots reports whether dropping a span leaves the allocation of slots unchanged. The ledger keeps the entries of a dropped
// span at the span's slot, so a later fill must not be given the same slot.
func hasSameSlots(a, b rows.Assignment, epoch rows.Position) bool {
	return a.LowestSlot(epoch) == b.LowestSlot(epoch) && a.HasSpanInSlot(epoch) == b.HasSpanInSlot(epoch)
}
