package merge

import (
	"errors"
	"slices"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// If a chain forks above the mark, the abandoned branch stays in the tail, before the new branch. A store that reads the chain after
// the fork never sees the abandoned branch, and so leaves no positions free for it:
//
//	source   ✓ ? ? 1 a b 2 3        a and b are abandoned
//	target   ✓ ? ? 1 2 3
//
// This file makes room for the branch by queuing 2 and 3 again, at higher positions. Their content stays in place. The next merge can then
// insert a and b, and supplies 2 and 3 if the publisher has not.

// branchRoom is the number of free positions that suffices for any branch that can be merged.
const branchRoom = 8 * minGap

var errMadeRoom = errors.New("the replica has made room for an abandoned branch of the chain")

// planRoom sets p.moved to the ads that are in the way of the first step without a position, if there are any.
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
		// An ad may become pending only if the source can supply it again.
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
		// The target keeps its own predecessor of the ad, which differs from the source's if an operator has skipped a gap.
		s.Prev = row.Prev
		moved = append(moved, s)
		if i+1 == len(newer) || newer[i+1].Pos-row.Pos >= 2*branchRoom {
			break
		}
	}
	slices.Reverse(moved)
	p.moved = moved
}

// mayRequeue reports whether the target accepts content, and has no ads queued for reprocessing, whose positions must not change.
func (p *plan) mayRequeue() bool { return p.expected.Takes && p.before.Progress.Again == 0 }

// makeRoom moves the ads. It starts with the newest one, so that they are in order after each transaction.
func (m *merge) makeRoom(p *plan) error {
	publisher := p.source.Publisher
	err := updateEach(m, p, p.moved, func(t *state.Tx, s step) error {
		from := s.pos
		s.pos += branchRoom
		if err := chains.Requeue(t, publisher, from, rows.AdRef{Ad: s.Ad, Prev: s.Prev, Pos: s.pos}); err != nil {
			return err
		}
		return p.setOutcome(t, s, rows.Pending)
	})
	m.abandon(p, errMadeRoom)
	return err
}
