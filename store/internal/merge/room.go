package merge

import (
	"context"
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// If a chain forks beyond a store's checkpoint, the abandoned branch stays in that store's tail, before the new branch. Another store that
// reads the chain only after the fork never sees the abandoned branch, and so leaves no positions free for it:
//
//	source   ✓ ? ? 1 a b 2 3        a and b are abandoned
//	target   ✓ ? ? 1 2 3
//
// This file makes room for the abandoned branch at the target. It queues the ads 2 and 3 as pending again, at higher positions, and leaves
// their content in place. The next merge can then insert a and b. That merge also supplies 2 and 3, unless the target has fetched them
// from the publisher by then.
//
// Records remember the positions of their removals, and those positions move too. Otherwise, a queued ad would be newer than a removal
// that follows it in the chain, and would bring removed content back until that removal had been applied again.

// branchRoom is the number of free positions that suffices for any branch that can be merged.
const branchRoom = 8 * minGap

var errMadeRoom = errors.New("the replica has made room for an abandoned branch of the chain")

// planRoom finds the first step for which layout.place has found no position. If the target's own ads leave too few free positions for
// that step, planRoom sets p.moved to the ads that must move.
func (p *plan) planRoom(steps []step, base rows.Position) {
	first := slices.IndexFunc(steps, func(s step) bool { return s.pos == 0 })
	if first < 0 || p.checkpoint != nil || !p.mayRequeue() {
		return
	}
	if first > 0 {
		base = steps[first-1].pos
	}
	newer := p.layout.above(base)
	if base < p.layout.mark || len(newer) == 0 || newer[0].Pos-base >= branchRoom {
		return
	}
	movable := make(map[rows.Position]step)
	for _, s := range steps[first:] {
		// Moving an ad makes it pending again. If the target has applied the ad, that is safe only if the source has applied it too, so
		// that the next merge can supply the ad even without the publisher.
		losesNothing := !tookEffect(s.own) || tookEffect(rows.Verdict(s.Verdict))
		if s.known && !s.Gap && losesNothing {
			movable[s.pos] = s
		}
	}
	var moved []step
	for i, row := range newer {
		s, ok := movable[row.Pos]
		if !ok {
			return
		}
		// Keep the predecessor that the target has recorded for the ad. It differs from the source's predecessor if an operator has
		// skipped a gap.
		s.Prev = row.Prev
		moved = append(moved, s)
		if i+1 == len(newer) || newer[i+1].Pos-row.Pos >= 2*branchRoom {
			break
		}
	}
	slices.Reverse(moved)
	p.moved = moved
}

// mayRequeue reports whether the target's ads may be moved. The target must accept content. Its reprocessing queue (Progress.Again) must
// also be empty, because the positions of queued ads must not change.
func (p *plan) mayRequeue() bool { return p.expected.Takes && p.before.Progress.Again == 0 }

// makeRoom moves the ads in p.moved to higher positions, and ends the plan with errMadeRoom, so that the merge is repeated. It starts with
// the newest ad, so that the positions still follow the order of the chain after each transaction.
func (m *Merge) makeRoom(ctx context.Context, p *plan) error {
	publisher := p.source.Publisher
	removed, err := m.findMovedRemovals(ctx, p)
	if err != nil {
		return err
	}
	err = updateEach(m, p, p.moved, func(t *state.Tx, s step) error {
		from := s.pos
		s.pos += branchRoom
		if record, isRemoval := removed[from]; isRemoval {
			if err := records.MoveRemoval(t, record, publisher, s.pos); err != nil {
				return err
			}
		}
		if err := moveLoans(t, publisher, from); err != nil {
			return err
		}
		if err := chains.Requeue(t, publisher, from, rows.AdRef{Ad: s.Ad, Prev: s.Prev, Pos: s.pos}); err != nil {
			return err
		}
		return p.setOutcome(t, s, rows.Pending)
	})
	m.abandon(p, errMadeRoom)
	return err
}

// moveLoans moves the borrowed ranges that start at the given position, so that the target does not store their ads when it repeats them.
// All newer ads of those ranges must already have moved.
func moveLoans(t *state.Tx, publisher peer.ID, first rows.Position) error {
	a := t.Publisher(publisher).Assignment
	startsThere := func(l rows.Loan) bool { return l.First == first }
	if !slices.ContainsFunc(a.Loans, startsThere) {
		return nil
	}
	a.Loans = slices.Clone(a.Loans)
	for i, l := range a.Loans {
		if startsThere(l) {
			a.Loans[i].First, a.Loans[i].Last = l.First+branchRoom, l.Last+branchRoom
		}
	}
	return t.Assign(a)
}

// findMovedRemovals scans the records for those whose newest removal is among the ads in p.moved. It returns their IDs, by the position of
// that removal.
func (m *Merge) findMovedRemovals(ctx context.Context, p *plan) (map[rows.Position]uint64, error) {
	newest, oldest := p.moved[0].pos, p.moved[len(p.moved)-1].pos
	removed := make(map[rows.Position]uint64)
	visit := func(_ engine.Reader, id uint64, rec rows.Record) error {
		if pos := rec.SeenList.Of(p.source.Publisher).Removed; oldest <= pos && pos <= newest {
			removed[pos] = id
		}
		return nil
	}
	return removed, m.scanRecords(ctx, visit, m.pause)
}
