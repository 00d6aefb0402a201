package merge

import (
	"cmp"
	"slices"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// A merge in a large store takes minutes, during which a busy publisher advertises many times. This file lets a merge continue if the
// target has only ingested ads that follow all of those in the plan:
//
//	target   ✓ ✓ ? ? ? ✓ ✓|✓ ✓ · ·        The plan ends at the bar.
//	source   ✓ ✓ ✓ ✓ ✓ ✓ ✓|
//
// The new ads have higher positions than anything that the merge writes, so they take precedence over the merged content. They are also
// beyond the target's checkpoint, so the target remembers their removals, and applies them to the content that the merge loads.

// newerRows counts the target's processed ads, pending ads and gaps that follow a given ad. If two summaries are equal once these counts
// are subtracted, the target has changed only by reading or applying such newer ads.
type newerRows struct {
	// after is the ad after which the counting starts. after.Pos is 0 if the plan tolerates no new ads.
	after               rows.AdRef
	done, pending, gaps uint64
}

// countNewer counts the rows that follow an ad. The rows must be sorted by position.
//
// If the rows include a fork, countNewer returns the zero value, which tolerates no new ads, because a walk along another branch can reach
// the ads of the plan and change them.
func countNewer(after rows.AdRef, sorted []tailRow) newerRows {
	n, previous := newerRows{after: after}, after.Ad
	for _, row := range sorted {
		switch {
		case row.gap:
			n.gaps++
		case row.Prev != previous:
			return newerRows{}
		case row.done:
			n.done++
		default:
			n.pending++
		}
		previous = row.Ad
	}
	return n
}

// tolerateNewerAds sets p.newer, which lets the merge continue while the target ingests newer ads. It does so only if the target has
// already read the newest ad of the plan. Every walk from a newer head then stops at that ad, and so cannot change the ads of the plan.
func (p *plan) tolerateNewerAds() {
	var newest step
	if p.checkpoint != nil {
		newest = *p.checkpoint
	}
	for _, s := range p.tail {
		if s.pos > newest.pos {
			newest = s
		}
	}
	if newest.own != 0 && newest.pos > p.layout.mark && len(p.moved) == 0 {
		p.newer = countNewer(rows.AdRef{Ad: newest.Ad, Pos: newest.pos}, p.layout.above(newest.pos))
	}
}

// isCurrent reports whether the plan is still valid for a target with the given summary. The caller must then update p.expected.
func (p *plan) isCurrent(r engine.Reader, now exchange.ChainSummary) (bool, error) {
	if now == p.expected || p.newer.after.Pos == 0 || now.Mark != p.before.Progress.Mark.Ad {
		return now == p.expected, nil
	}
	var sorted []tailRow
	err := scanTail(r, p.source.Publisher, p.newer.after.Pos, func(row tailRow) error {
		sorted = append(sorted, row)
		return nil
	})
	slices.SortFunc(sorted, func(a, b tailRow) int { return cmp.Compare(a.Pos, b.Pos) })
	newer := countNewer(p.newer.after, sorted)
	if err != nil || newer.after.Pos == 0 || newer.removeFrom(now) != p.newer.removeFrom(p.expected) {
		return false, err
	}
	// Ads that already have an outcome do not change. Move newer.after past them, so that the next call need not read them again.
	for ; len(sorted) > 0 && sorted[0].done; sorted = sorted[1:] {
		newer.after = sorted[0].AdRef
		newer.done--
	}
	p.newer = newer
	return true, nil
}

// removeFrom returns s with the counts of n subtracted.
func (n newerRows) removeFrom(s exchange.ChainSummary) exchange.ChainSummary {
	s.Above -= n.done
	s.Pending -= n.pending
	s.Gaps -= n.gaps
	return s
}
