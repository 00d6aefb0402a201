package merge

import (
	"cmp"
	"slices"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// This file plans the merge of the source's tail, and decides what happens to each of its ads.

// positionTail gives the ads of the source's tail positions at the target, and stores the ads that the target can merge in p.tail. The
// argument has one step for each entry of p.source.Tail.
func (p *plan) positionTail(tail []step) {
	base := rows.Position(0)
	switch {
	case !p.source.Mark.Defined() || len(tail) == 0:
		if !p.before.Progress.Mark.Ad.Defined() {
			// Neither store has a checkpoint, so the source's tail starts at the beginning of the chain.
			base = p.layout.mark
		}
	case p.checkpoint != nil && p.checkpoint.Ad == tail[0].Ad:
		base, tail = p.checkpoint.pos, tail[1:]
	default:
		base, tail = tail[0].pos, tail[1:]
		if !p.isAtOrBeyond(base) && p.result.Obstacle == "" {
			p.result.Obstacle = p.whyBehind(base)
		}
	}
	l := p.layout
	if p.checkpoint != nil {
		l = layout{mark: p.checkpoint.pos, tail: l.above(p.checkpoint.pos)}
	}
	if !l.place(tail, base) {
		p.result.Obstacle = cmp.Or(p.result.Obstacle, unknownOrder)
		p.planRoom(tail, base)
	}
	if len(p.moved) == 0 {
		p.tail = slices.DeleteFunc(tail, func(s step) bool { return s.pos <= l.mark })
	}
}

// flagBorrowed sets step.borrowed for each ad in p.tail that belongs to a range that the target has borrowed from a previous owner. That
// includes the ads that the target has not read yet.
func (p *plan) flagBorrowed() {
	for _, loan := range p.before.Assignment.Loans {
		for i, s := range slices.Backward(p.tail) {
			if !s.known && !s.Gap {
				loan = chains.ExtendLoan(loan, rows.AdRef{Ad: s.Ad, Prev: s.Prev, Pos: s.pos})
			}
			p.tail[i].borrowed = s.borrowed || loan.Has(s.pos)
		}
	}
	p.planLoans()
}

// planLoans sets p.loans to the ranges of the source's tail that the target starts to borrow. The target borrows an ad that it lacks if
// the merge cannot supply the ad's content, either because the source has itself only borrowed the ad, or because the target has no room
// for it. The borrowed ranges show the pool what the target's replica lacks, and the pool copies them from the indexers that have them.
func (p *plan) planLoans() {
	if !p.expected.Takes {
		return
	}
	for i, s := range slices.Backward(p.tail) {
		lacks := !s.Gap && !s.borrowed && s.isUnapplied()
		isElsewhere := exchange.OutcomeOf(s.Verdict, s.Reason) == exchange.OutcomeBorrowed || p.omits(s)
		if !lacks || !isElsewhere {
			continue
		}
		n := len(p.loans)
		switch {
		case n > 0 && p.loans[n-1].From == s.Ad:
		case n+len(p.before.Assignment.Loans) >= exchange.MaxBorrowed:
			return
		default:
			p.loans = append(p.loans, rows.Loan{Range: rows.Range{To: s.Ad}, Last: s.pos})
		}
		loan := &p.loans[len(p.loans)-1]
		loan.From, loan.Next, loan.First = s.Prev, s.Prev, s.pos
		p.tail[i].borrowed = true
	}
}

// whyBehind returns the reason why the target's checkpoint stays behind the source's, or "" if the target lacks nothing as a result.
// theirCheckpoint is the position that the source's checkpoint has at the target, or 0 if the target has not read that ad.
func (p *plan) whyBehind(theirCheckpoint rows.Position) string {
	unread := func(row tailRow) bool { return row.gap && row.Pos <= theirCheckpoint }
	switch {
	case p.source.Stand == p.source.Mark && theirCheckpoint == 0:
		return unknownOrder
	case p.source.Stand == p.source.Mark:
		return otherRange
	case theirCheckpoint == 0 || slices.ContainsFunc(p.layout.tail, unread):
		return skippedContent
	}
	// The source's checkpoint is ahead only by ads whose content the source has skipped. The target has read those ads too, and so has
	// applied their removals. It therefore lacks nothing that the source has.
	return ""
}

// isAtOrBeyond reports whether the target's checkpoint will be at or beyond the position pos after the catch-up, if there is one. It
// returns false if pos is 0, which stands for an unknown position.
func (p *plan) isAtOrBeyond(pos rows.Position) bool {
	mark := p.layout.mark
	if p.checkpoint != nil {
		mark = max(mark, p.checkpoint.pos)
	}
	return pos != 0 && pos <= mark
}

// finishes reports whether the merge records the source's outcome of an ad at the target, so that the target need not process that ad
// itself.
func (p *plan) finishes(s step) bool { return p.needsOutcome(s) && !p.omits(s) }

// omits reports whether the target needs the content of an ad, but has no room for it.
func (p *plan) omits(s step) bool {
	needsContent := p.needsOutcome(s) && !s.borrowed && tookEffect(rows.Verdict(s.Verdict))
	return p.omitsContent && needsContent
}

// needsOutcome reports whether the source has processed an ad that the target still has to process.
func (p *plan) needsOutcome(s step) bool {
	theirs := rows.Verdict(s.Verdict)
	switch {
	case s.Gap || !p.expected.Takes:
		return false
	case s.borrowed:
		return theirs != rows.Pending && (s.isUnapplied() || s.own == rows.SkippedFrozen)
	case s.own == 0 || s.own == rows.Pending:
		return tookEffect(theirs) || theirs == rows.Rejected
	case s.own == givenUp || s.own == rows.SkippedFrozen || s.own == rows.MarkedDone:
		return tookEffect(theirs)
	}
	return false
}

// changes reports whether merging an ad of the tail would change the target.
func (p *plan) changes(s step) bool {
	// An ad that is pending at the target and applied at the source may be a removal or a metadata update. The target needs those even if
	// it accepts no content.
	mayUpdate := s.own == rows.Pending && rows.Verdict(s.Verdict) == rows.Applied
	return !s.known || p.finishes(s) || mayUpdate
}
