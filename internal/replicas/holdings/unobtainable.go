package holdings

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
)

// A range is unobtainable if no member has it, and the publisher has lost one of its advertisements. Such a range can never get a replica.
// It is a gap like any other in a broken chain, so repairs, drains and health do not wait for it. However, it never counts as content that
// an indexer has.

// UnobtainableOf returns the field Unobtainable of a layout, which may be nil.
func UnobtainableOf(l *admin.Layout) []string {
	if l == nil {
		return nil
	}
	return l.Unobtainable
}

// ObtainableCopies is like Copies for the whole chain, but ignores the holes that the parts report as unobtainable.
func ObtainableCopies(parts []Part, limit int) int {
	n := Copies(parts, admin.Range{}, 0, limit)
	if n == limit || len(unobtainableTops(parts)) == 0 {
		return n
	}
	c := NewChain(parts, 0)
	// Holes finds only holes that end where some range starts, so it misses a shortage of the newest advertisements. Those are only in
	// open ranges. Therefore, also limit the count to the number of indexers or zones that have an open range.
	growing := make(map[int]bool)
	for _, l := range c.links {
		if l.to == growingEnd {
			growing[l.keeper] = true
		}
	}
	for n < min(limit, len(growing)) && len(c.Holes(n+1)) == 0 {
		n++
	}
	return n
}

// countBesideUnobtainable counts the replicas of a chain that are complete apart from unobtainable ranges, and that have all content of
// c.needed. It returns 0 unless c.needed is a holder.
//
// The holder's report may not list all of its content. The unlisted content is a tail, and so is newer than the holder's last range. It is
// therefore enough that the others have each listed range, and the whole chain after the last one.
func (c *comparison) countBesideUnobtainable(parts []Part, limit int) int {
	n := &c.needed
	// All unlisted content must be newer than the last range. That is not guaranteed during a fill (n.filling), because the content of an
	// unfinished fill is unlisted too, and can be anywhere in the chain.
	isBounded := n.state == held && len(n.body.ranges) > 0 && !n.filling && !n.mayHaveForked()
	if !isBounded || len(unobtainableTops(parts)) == 0 {
		return 0
	}
	newer := admin.Range{From: n.body.ranges[len(n.body.ranges)-1].To}
	replicas := Copies(parts, newer, 0, ObtainableCopies(parts, limit))
	for replicas > 0 && !c.hasRanges(n.piecesOnChain(), replicas) {
		replicas--
	}
	return replicas
}

// unobtainableTops returns the newest advertisement of each range that is reported as unobtainable. It ignores the Parts whose content
// does not count.
func unobtainableTops(parts []Part) (tops []string) {
	for _, p := range parts {
		if !p.LacksContent {
			tops = append(tops, UnobtainableOf(p.Layout)...)
		}
	}
	return tops
}

// isUnobtainable reports whether the hole whose newest advertisement is top has been reported as unobtainable. It ignores that report if
// some indexer has a range that ends at top. Such an indexer must have returned since the report was made, and the hole can be copied
// from it.
func (c *Chain) isUnobtainable(top end) bool {
	endsThere := func(l link) bool { return l.to == top }
	return slices.Contains(c.unobtainable, c.ads[top]) && !slices.ContainsFunc(c.links, endsThere)
}
