// Package holdings compares what the indexers of a pool store. [Compare] decides whether some indexers have another's content,
// for lookups, repairs, drains, upgrades and health. [Copies] counts the replicas of a chain, and [Chain.Holes] finds where some are
// missing. The timers on which these decisions depend are in timers.go.
package holdings

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
)

// Part describes the ranges of a publisher's chain that one indexer stores.
type Part struct {
	Ranges []admin.Range
	// Spans and Borrowed are the same as in admin.PublisherRole.
	Spans, Borrowed []admin.Range
	// Layout may be nil. It is used as evidence of the order of advertisements, and of forks. The ranges in Layout.Runs do not count as
	// content.
	Layout *admin.Layout

	Height uint64 // number of ads in the chain up to the indexer's checkpoint
	Empty  bool   // the open range does not count, usually because the owner has no ad yet
	// LacksContent is true if some content is missing from the ranges and is stored on another indexer; see
	// admin.PublisherRole.LeansOn.
	LacksContent bool
	// OffChain lists the names of the indexer's off-chain content, as returned by OffChainNames.
	OffChain []string
	// Forked is true if one of the ranges may start on one branch of the chain and end on another. The start of such a range is not an
	// ancestor of its end, so the Part is not used as evidence of the order of advertisements.
	Forked bool
	// Zone is set if the caller counts zones instead of indexers. All Parts with the same Zone together count as at most one replica of
	// any advertisement.
	Zone string
}

// OrderOf returns the field Order of a layout, which may be nil.
func OrderOf(l *admin.Layout) []string {
	if l == nil {
		return nil
	}
	return l.Order
}

// OrderOnly returns a copy of the part whose content does not count. It still shows the order of advertisements.
func (p Part) OrderOnly() Part {
	p.LacksContent = true
	return p
}

// Copies returns the number of indexers that have each advertisement of the wanted range, up to the limit; see chain.go. The zero Range
// means the whole chain. An open range counts only if its indexer has reached the given height.
func Copies(parts []Part, wanted admin.Range, height uint64, limit int) int {
	if wanted.To != "" {
		return copiesOfClosedRange(parts, wanted, limit)
	}
	if n, isKnown := countWholeChains(parts, height, limit); isKnown {
		return n
	}
	c := NewChain(parts, height)
	return c.replicasAt(section{after: []end{c.ends[wanted.From]}}, limit)
}

// countWholeChains is a shortcut for Copies in the usual case, in which each indexer stores the whole chain as one open range. It counts
// the indexers that have reached the given height, up to the limit. isKnown is false if the shortcut does not apply, because an indexer
// has other ranges or the caller counts zones.
func countWholeChains(parts []Part, height uint64, limit int) (n int, isKnown bool) {
	for _, p := range parts {
		isWhole := len(p.Ranges) == 1 && p.Ranges[0] == admin.Range{} && len(p.Borrowed)+len(p.Spans) == 0
		switch {
		case p.LacksContent:
		case !isWhole || p.Zone != "":
			return 0, false
		case !p.Empty && p.Height >= height:
			n++
		}
	}
	return min(n, limit), true
}

// copiesOfClosedRange implements Copies for a closed range. It joins two ranges only if one starts exactly where the other ends, and does
// not use the reported order of advertisements. That order can mislead if the wanted range is on an abandoned branch: a range that starts
// on the abandoned branch and ends on the current one would seem to include the wanted range.
func copiesOfClosedRange(parts []Part, wanted admin.Range, limit int) int {
	c := newChain()
	for i, p := range parts {
		if !p.LacksContent {
			c.addLinks(parts, i, false)
		}
	}
	r := c.intervalOf(wanted)
	c.index()
	return c.replicasAt(section{after: []end{r.from}, upTo: []end{r.to}}, limit)
}

// all returns the ranges and the spans. The caller must not modify the result.
func (p Part) all() []admin.Range {
	if len(p.Spans) == 0 {
		return p.Ranges
	}
	return slices.Concat(p.Ranges, p.Spans)
}
