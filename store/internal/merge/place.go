package merge

import (
	"cmp"
	"slices"
	"sort"

	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store/internal/rows"
)

const (
	// walkStride is how far above the highest position in use package ingest places a new head when it starts a walk.
	walkStride rows.Position = 1 << 32
	// minGap is the least number of positions that is left for the unread ads of a gap.
	minGap rows.Position = 1 << 20
)

// step is one of the source's ads, with what the target knows about it.
type step struct {
	storeapi.ChainAd
	known bool         // the target has read the ad, or has a gap at the same ad
	own   rows.Verdict // its outcome at the target; 0 if the target has not read it
	// pos is the ad's position at the target. It is 0 if the target does not know the ad, and no position fits.
	pos rows.Position
	// reserve is the number of positions that must stay free below pos, for older ads that have no step.
	reserve rows.Position
	// borrowed is true if the target leaves the ad's content to a previous owner.
	borrowed bool
}

// isUnapplied reports whether the target has not read the ad, or has not been able to fetch it.
func (s step) isUnapplied() bool { return s.own == 0 || s.own == rows.Pending || s.own == givenUp }

// layout describes the positions that the target uses.
type layout struct {
	// mark is the position of the target's mark, or the epoch if the target has no mark.
	mark rows.Position
	tail []tailRow // sorted by position
}

// above returns the rows above a position.
func (l layout) above(pos rows.Position) []tailRow {
	return l.tail[sort.Search(len(l.tail), func(i int) bool { return l.tail[i].Pos > pos }):]
}

// place gives positions to the steps that the target does not know. The steps are in the order of the chain, and each one
// directly follows the previous one unless it is a gap. base is the position of the ad before the first step, which is 0 if that
// ad is unknown. place reports whether all steps have a position.
//
// Consecutive unknown steps form a piece. The order of a piece among the target's own ads is known in three cases:
//
//  1. It ends where one of the target's walks resumes.
//  2. It directly follows a known ad, after which the target has a gap or nothing.
//  3. The source knows the target's ads on both sides of it. The piece is then in a gap of the target, or is an abandoned branch.
func (l layout) place(steps []step, base rows.Position) (complete bool) {
	shared := make(map[rows.Position]bool)
	gapsLeft := rows.Position(0)
	for _, s := range steps {
		if s.known {
			shared[s.pos] = true
		} else if s.Gap {
			gapsLeft++
		}
	}
	limit := l.mark + walkStride
	gaps := make(map[string]int) // the index in l.tail, by CID
	for i, row := range l.tail {
		limit = row.Pos + walkStride
		if row.gap {
			gaps[row.Ad.KeyString()] = i
		}
	}

	endsCopy := func(s step) bool {
		i, resumes := gaps[s.Ad.KeyString()]
		return resumes && l.tail[i].endsCopy
	}

	complete = true
	highest, previous := base, base // previous is 0 after a piece without positions
	for len(steps) > 0 {
		if steps[0].known {
			previous = steps[0].pos
			highest = max(highest, previous)
			steps = steps[1:]
			continue
		}
		end := 1
		for end < len(steps) && !steps[end].known && !steps[end].Gap && !endsCopy(steps[end-1]) {
			end++
		}
		piece := steps[:end]
		steps = steps[end:]

		after, fits := highest, false
		if i, resumes := gaps[piece[end-1].Ad.KeyString()]; resumes {
			after = max(after, l.mark)
			if i > 0 {
				after = max(after, l.tail[i-1].Pos)
			}
			hasKnownStart := piece[0].Gap || previous != 0
			fits = after < l.tail[i].Pos && hasKnownStart
		} else if previous == highest && highest >= l.mark {
			fits = l.hasRoomAfter(after, piece[0].Gap, shared)
		}
		before := limit
		if newer := l.above(after); len(newer) > 0 {
			before = newer[0].Pos
		}
		// Only the lower half of the free positions is used. The upper half stays free for a later walk, which numbers ads downward
		// from the top.
		room, gap := (before-after)/2, piece[0].reserve+1
		if piece[0].Gap {
			gap = room / (gapsLeft + 1)
			gapsLeft--
			fits = fits && gap >= minGap
		}
		if !fits || gap+rows.Position(len(piece)) > room {
			complete, previous = false, 0
			continue
		}
		if endsCopy(piece[end-1]) {
			// The content of the copy is at the position of the gap. The ad takes that position, so that newer removals affect the
			// content.
			gap = before - after - rows.Position(len(piece)) - 1
		}
		for i := range piece {
			piece[i].pos = after + gap + rows.Position(i) + 1
		}
		highest, previous = piece[end-1].pos, piece[end-1].pos
	}
	return complete
}

// positionSkipped gives positions to the passed ads that a target without content does not know. Like a walk, it numbers them downward
// from the next newer ad, because a later takeover or fill relies on their order. Ads that share a position at the source share one here
// too.
func (p *plan) positionSkipped() {
	slices.SortFunc(p.passed, func(a, b step) int { return cmp.Compare(b.Pos, a.Pos) })
	newer := *p.checkpoint
	for i, s := range p.passed {
		if !s.known {
			s.pos = newer.pos
			if s.Pos < newer.Pos {
				s.pos--
			}
			s.pos = min(max(s.pos, p.layout.mark+1), p.checkpoint.pos)
		}
		p.passed[i], newer = s, s
	}
}

// hasRoomAfter implements the cases 2 and 3 of place. shared has the positions of the ads that both stores know.
func (l layout) hasRoomAfter(pos rows.Position, afterGap bool, shared map[rows.Position]bool) bool {
	newer := l.above(pos)
	if len(newer) == 0 {
		return true
	}
	if !newer[0].gap {
		return shared[newer[0].Pos]
	}
	isFollowed := len(newer) > 1 && !newer[1].gap
	if afterGap && newer[0].endsCopy && !isFollowed {
		return false // the piece can be on either side of the copied range
	}
	next := slices.IndexFunc(newer, func(row tailRow) bool { return !row.gap })
	return !afterGap || next < 0 || shared[newer[next].Pos]
}
