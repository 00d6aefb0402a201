package chains

import (
	"errors"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file records which content a store has of a branch that the publisher has abandoned. The content is recorded as closed ranges; see
// rows/fork.go. If ranges cannot describe the content, as during a backlog, it is recorded as a single piece of off-chain content (an
// "off-chain part") that has no range.

// fork describes a move of the checkpoint to a new branch.
type fork struct {
	point rows.AdRef    // the last ad that both branches have; zero if the publisher has started a new chain
	mark  rows.AdRef    // the checkpoint on the old branch
	last  rows.Position // an upper bound of the old branch's positions
	next  rows.Position // the position of the first ad of the new branch
}

// leaveBranch records that the publisher has abandoned the old branch of a fork. It updates the publisher's ranges, and returns the
// publisher's Runs without the heights of the old branch.
func leaveBranch(t *state.Tx, pub peer.ID, f fork) (rows.Runs, error) {
	p := t.Publisher(pub)
	if isDescribedByRanges(t, pub, f) {
		d, err := divideAtFork(t, pub, f)
		if err != nil {
			return nil, err
		}
		if runs, fits := p.Runs.LeaveRanges(f.point.Pos, f.mark.Pos, f.next, d.names); fits {
			return runs, t.Assign(d.Assignment)
		}
	}
	runs, err := leaveAsOnePart(t, pub, f)
	if err != nil {
		return nil, err
	}
	if a := p.Assignment; len(a.Loans) > 0 {
		contentEnd := t.Stand(pub).Pos
		if !t.Takes(pub) {
			contentEnd = min(contentEnd, t.StoppedAt(pub))
		}
		a.Loans = loansAfterFork(a.Loans, f, max(contentEnd, f.point.Pos))
		return runs, t.Assign(a)
	}
	return runs, nil
}

// isDescribedByRanges reports whether the store's ranges and spans include all of the store's content of the old branch, including any
// content that the store may still add.
func isDescribedByRanges(t *state.Tx, pub peer.ID, f fork) bool {
	p := t.Publisher(pub)
	a := p.Assignment
	switch {
	case !isDivisible(p, f):
		return false
	case t.Takes(pub):
		return f.last == f.mark.Pos && p.Requests.Skipped == nil
	}
	return len(a.Above) == 0 || a.Claimed || p.Progress.Multihashes == 0
}

// isDivisible reports whether the store's ranges and spans can be divided at the fork point.
func isDivisible(p *state.Publisher, f fork) bool {
	a := p.Assignment
	isBackfilling := p.Requests.Fill != nil && a.Fill == nil
	switch {
	case a.Role != rows.RoleOwner && a.Role != rows.RoleHolder:
		return false
	case !f.mark.Ad.Defined(), exchange.IsPlaceholder(f.mark.Ad):
		return false
	}
	return !isBackfilling && a.HasRoomForFork() && !a.HasPartsWithoutRange(p.Runs)
}

// leaveAsOnePart returns a publisher's Runs with the whole old branch recorded as a single piece of off-chain content. Equal names must
// mean equal content, so the branch gets a name only if the store can tell exactly which of the branch's content it has.
func leaveAsOnePart(t *state.Tx, pub peer.ID, f fork) (rows.Runs, error) {
	p := t.Publisher(pub)
	a := p.Assignment
	beforeRanges := f.last <= a.Tail
	afterRanges := a.Role == rows.RoleHolder && a.Stop.Pos <= f.point.Pos && len(a.Above) == 0
	if beforeRanges || afterRanges { // the store has no content of the old branch
		return p.Runs.Before(f.point.Pos+1, f.last), nil
	}
	if f.last > f.mark.Pos+1 {
		name, err := nameWithTail(t, pub, f)
		if name != (rows.ChainID{}) {
			// The name needs a position between the two branches, but f.last directly precedes the new branch. Shorten the old branch
			// by one position to make room, as rows.Runs.Named does.
			f.last--
		}
		return p.Runs.Leave(f.point.Pos, f.last, f.next, name), err
	}
	name, after := rows.ChainID{}, f.point.Ad
	if f.point.Pos < a.Tail {
		after = a.Run()[0].From
	}
	accepted := t.Takes(pub) || f.mark.Pos <= t.StoppedAt(pub)
	if f.last == f.mark.Pos && accepted && !p.Requests.BearsOnMark() {
		name = rows.ChainOf(pub, after, f.mark.Ad)
	}
	return p.Runs.Leave(f.point.Pos, f.last, f.next, name), nil
}

// nameWithTail returns a name for an old branch that continues beyond the checkpoint, or the zero ChainID if the store cannot list its
// content of that branch. The name is derived from the abandoned ranges and the applied ads of the tail. Replicas that are stuck at the
// same lost block therefore agree on it, and need not copy the branch from each other.
func nameWithTail(t *state.Tx, pub peer.ID, f fork) (none rows.ChainID, _ error) {
	p := t.Publisher(pub)
	if !t.Takes(pub) || p.Requests.BearsOnMark() || !isDivisible(p, f) {
		return none, nil
	}
	start, end := rows.PeerPosKey(rows.PrefixAbove, pub, f.mark.Pos+1), rows.PeerPosKey(rows.PrefixAbove, pub, f.next)
	tail, err := collectRows(engine.Scan, t.Batch, start, end, maxAdsPerMove+1, decodeRef)
	if err != nil || len(tail) > maxAdsPerMove {
		return none, err
	}
	ads := []cid.Cid{f.point.Ad}
	for _, ad := range tail {
		entry, known, err := LedgerEntry(t, pub, ad.Ad)
		if err != nil {
			return none, err
		}
		isApplied := entry.Verdict == rows.Applied || entry.Verdict == rows.Superseded
		if known && isApplied && !p.Assignment.Borrows(ad.Pos) {
			ads = append(ads, ad.Ad)
		}
	}
	d, err := divideAtFork(t, pub, f)
	if err != nil {
		return none, err
	}
	return rows.NameOfBranch(pub, d.names, ads), nil
}

// loansAfterFork returns the borrowed ranges that remain after a fork. It drops those that are on the old branch and start after the given
// position.
//
// SettleLoans closes the store's open range at the start of each borrowed range that the checkpoint passes. For one of the dropped ranges,
// the closed range would then include ads of the old branch that the store has not applied.
func loansAfterFork(loans []rows.Loan, f fork, after rows.Position) []rows.Loan {
	return slices.DeleteFunc(slices.Clone(loans), func(l rows.Loan) bool { return l.First > after && l.Last < f.next })
}

// divider divides an assignment at a fork point.
type divider struct {
	t *state.Tx
	fork
	rows.Assignment
	earlier map[rows.Range]rows.ChainID // the ranges that earlier forks have abandoned
	names   []rows.ChainID              // the names of the ranges that this fork abandons
}

// divideAtFork divides a copy of the publisher's assignment. It changes nothing in the store.
func divideAtFork(t *state.Tx, pub peer.ID, f fork) (*divider, error) {
	p := t.Publisher(pub)
	d := &divider{t: t, fork: f, Assignment: p.Assignment, earlier: p.Assignment.Abandoned(p.Runs)}
	return d, d.divide()
}

func (d *divider) divide() error {
	if d.Role == rows.RoleOwner {
		d.closeOpenRange()
	}
	d.Loans = loansAfterFork(d.Loans, d.fork, d.point.Pos)
	if err := errors.Join(d.divideRanges(), d.divideSpans()); err != nil {
		return err
	}
	// Only an owner that accepts content starts a range on the new branch. A frozen owner hands the publisher off at the point where
	// it stopped.
	if d.t.Takes(d.Publisher) {
		d.Assignment = d.Rewound(d.point.Ad)
	}
	return nil
}

// closeOpenRange closes an owner's open range at the newest ad of the old branch that the owner has stored, and starts a new open range
// at that ad.
func (d *divider) closeOpenRange() {
	tip := rows.Stand{Ad: d.mark.Ad, Pos: d.mark.Pos}
	if !d.t.Takes(d.Publisher) {
		tip = d.t.Publisher(d.Publisher).Info.Frozen
	}
	if tip.Pos <= d.point.Pos {
		return
	}
	a := ClosedAt(d.Assignment, tip, d.t.Progress(d.Publisher).Epoch)
	a.Loans = slices.DeleteFunc(slices.Clone(a.Loans), func(l rows.Loan) bool { return l.Has(tip.Pos) })
	d.Assignment = a.WithRange(rows.Range{From: tip.Ad}, tip.Pos)
}

func (d *divider) divideRanges() error {
	var divided []rows.Range
	for i, r := range d.Ranges {
		if _, isAbandoned := d.earlier[r]; isAbandoned || !r.To.Defined() || d.IsRewind(i) {
			divided = append(divided, r)
			continue
		}
		end, err := d.positionOf(r.To)
		if err != nil {
			return err
		}
		// A range that ends at or before the fork point stays on the chain. To detect a range that ends exactly at the fork point, compare
		// CIDs instead of positions, because all ads of a copied range share one position.
		if end < d.point.Pos || d.isPoint(r.To) {
			divided = append(divided, r)
			continue
		}
		includesPoint, err := d.startsBeforePoint(d.Preceding(i))
		if err != nil {
			return err
		}
		if includesPoint {
			divided = append(divided, rows.Range{From: r.From, To: d.point.Ad})
			r.From = d.point.Ad
		}
		divided = append(divided, r)
		d.names = append(d.names, d.NameOf(r))
	}
	d.Ranges = divided
	return nil
}

// startsBeforePoint reports whether a range is known to start before the fork point. preceding is the ad just before the range, as
// returned by Assignment.Preceding.
func (d *divider) startsBeforePoint(preceding cid.Cid) (bool, error) {
	if !preceding.Defined() {
		return d.point.Ad.Defined(), nil
	}
	pos, err := d.positionOf(preceding)
	return pos != 0 && pos < d.point.Pos, err
}

func (d *divider) divideSpans() error {
	point, _, err := LedgerEntry(d.t, d.Publisher, d.point.Ad)
	if err != nil {
		return err
	}
	var divided []rows.Span
	for _, s := range d.Spans {
		if s, err = Narrowed(d.t, d.Publisher, s); err != nil {
			return err
		}
		_, isAbandoned := d.earlier[s.Range]
		isOnNewBranch := s.Last >= d.next
		includesPoint := d.point.Ad.Defined() && s.Includes(point) && point.Verdict != rows.MarkedDone && !d.isPoint(s.From)
		// All ads of a copied span can share the position s.Last. If the fork point has that position, the store cannot tell which of the
		// span's ads precede the fork point, and so cannot divide the span.
		includesPoint = includesPoint && point.Pos != s.Last
		switch {
		case isAbandoned, isOnNewBranch, d.isPoint(s.To):
		case includesPoint:
			var older rows.Span
			older, s = s.Split(d.point)
			divided = append(divided, older)
			s = d.abandon(s)
		case d.followsPoint(s):
			s = d.abandon(s)
		}
		divided = append(divided, s)
	}
	d.Spans = divided
	return nil
}

// followsPoint reports whether a span is known to be newer than the fork point. For a span in a slot, the position is no evidence,
// because slots are not in the order of the chain.
func (d *divider) followsPoint(s rows.Span) bool {
	hasPosition := rows.IsAboveSlots(s.Last, d.t.Progress(d.Publisher).Epoch)
	return !d.point.Ad.Defined() || d.isPoint(s.From) || hasPosition && s.Last > d.point.Pos
}

// abandon records the name of a span that the fork abandons, and returns the span with Span.Filled set. That flag prevents two things that
// happen to other spans, and would be wrong for an abandoned one: being offered to the next owner for borrowing, and being dropped when
// the open range grows past the span.
func (d *divider) abandon(s rows.Span) rows.Span {
	d.names = append(d.names, d.NameOf(s.Range))
	s.Filled = true
	return s
}

func (d *divider) isPoint(ad cid.Cid) bool {
	return d.point.Ad.Defined() && d.t.State.KeySecret.SameAd(ad, d.point.Ad)
}

// positionOf returns the position of an ad, or 0 if it is unknown.
func (d *divider) positionOf(ad cid.Cid) (rows.Position, error) {
	entry, known, err := LedgerEntry(d.t, d.Publisher, ad)
	if !known {
		return 0, err
	}
	return entry.Pos, err
}
