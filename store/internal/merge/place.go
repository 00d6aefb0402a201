package merge

import (
	"cmp"
	"slices"
	"sort"

	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
)

const (
	// walkStride is the distance between the highest position in use and the position that package ingest gives to a new head when it
	// starts a walk.
	walkStride rows.Position = 1 << 32
	// minGap is the least number of positions that is left for the unread ads of a gap.
	minGap rows.Position = 1 << 20
)

// step is one of the source's ads, with what the target knows about it.
type step struct {
	exchange.ChainAd
	known bool         // the target has read the ad, or has a gap at the same ad
	own   rows.Verdict // the ad's outcome at the target; 0 if the target has not read it
	// pos is the ad's position at the target. It is 0 if the target does not know the ad, and no position fits.
	pos rows.Position
	// reserve is the number of positions that must stay free below pos, for older ads that are not among the steps being placed.
	reserve rows.Position
	// borrowed is true if the target leaves the ad's content to a previous owner.
	borrowed bool
}

// isUnapplied reports whether the target has not read the ad, or has not been able to fetch it.
func (s step) isUnapplied() bool { return s.own == 0 || s.own == rows.Pending || s.own == givenUp }

// layout describes the positions that the target uses.
type layout struct {
	// mark is the position of the target's checkpoint, or the epoch if the target has no checkpoint.
	mark rows.Position
	tail []tailRow // the target's ads and gaps beyond its checkpoint, sorted by position
}

// above returns the rows above a position.
func (l layout) above(pos rows.Position) []tailRow {
	return l.tail[sort.Search(len(l.tail), func(i int) bool { return l.tail[i].Pos > pos }):]
}

// place gives positions to the steps that the target does not know, and reports whether all steps then have a position. The steps are in
// the order of the chain. Each step directly follows the previous one, unless the step is a gap. base is the position of the ad before the
// first step, or 0 if the target does not know that ad.
//
// A series of consecutive unknown steps is called a piece. The order of a piece among the target's own ads is known in three cases:
//
//  1. The piece ends at the ad at which one of the target's unfinished walks resumes.
//  2. The piece directly follows an ad that the target knows, and the target has a gap or nothing after that ad.
//  3. The source knows the target's ads on both sides of the piece. The piece then fills a gap of the target, or is an abandoned branch.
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
			// The piece ends with the newest ad of a range that the target has copied. The content of that range is stored at the position
			// of the target's gap. Shift the piece so that its last ad gets that position. Removals in newer ads then get higher
			// positions, and so apply to the copied content.
			gap = before - after - rows.Position(len(piece)) - 1
		}
		for i := range piece {
			piece[i].pos = after + gap + rows.Position(i) + 1
		}
		highest, previous = piece[end-1].pos, piece[end-1].pos
	}
	return complete
}

// positionSkipped gives positions to the ads in p.passed that the target does not know. It is called if the target accepts no content, and
// so skips those ads. Their positions must still follow the order of the chain, because a later takeover or copy relies on it. Like a
// walk, positionSkipped therefore numbers the ads downward from the next newer ad. Ads that share a position at the source also share one
// at the target.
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

// hasRoomAfter reports whether a piece (a series of consecutive ads that the target does not know) certainly belongs between position pos
// and the target's next ad or gap. It checks only the order, by the cases 2 and 3 in the comment of layout.place. afterGap is true if the
// piece starts with a gap. shared has the positions of the ads that both stores know.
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
		// The piece may be older or newer than the range that the target has copied, so its order is unknown.
		return false
	}
	next := slices.IndexFunc(newer, func(row tailRow) bool { return !row.gap })
	return !afterGap || next < 0 || shared[newer[next].Pos]
}
