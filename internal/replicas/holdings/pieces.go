package holdings

import (
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// This file compares closed ranges, which needs neither counts nor an owner that has caught up. Other indexers have a range if a path leads
// from its start to its end that moves forward only through their pieces. It may move back to any known ancestor (order.go):
//
//	needed            ├──────────┤
//	others      ├──────────┼────────────┤        back, forward twice, and back again
//
// Such a path passes each advertisement of the range in the forward direction, so it is a proof.

// maxPieces limits the ranges of a chain that are compared in this way, because the cost is quadratic.
const maxPieces = 4096

// supply holds the pieces of the indexers whose content counts.
type supply struct {
	order    order
	starting map[string][]piece // by Range.From
}

// piece is a closed range of one indexer.
type piece struct {
	admin.Range
	of *extent
}

// supply returns the pieces of the other indexers. The result is empty if there are too many.
func (c *comparison) supply() supply {
	all := slices.Concat(c.others, c.leaving, []extent{c.needed})
	size := 0
	for i := range all {
		b, l := &all[i].body, &all[i].layout
		size += len(b.ranges) + len(b.spans) + len(b.borrowed) + len(l.Runs) + len(l.Uncounted) + len(l.Heights) + len(l.Order)
	}
	if size > maxPieces {
		return supply{}
	}
	s := supply{order: orderOf(all), starting: make(map[string][]piece)}
	for i := range c.others {
		if r := &all[i]; c.objection(r) == None && !r.foreign && !r.body.hasHoles {
			for _, closed := range r.pieces() {
				s.starting[closed.From] = append(s.starting[closed.From], piece{closed, r})
			}
		}
	}
	return s
}

// reach returns the advertisements to which paths lead without the omitted indexers, each with the last move of such a path. A move back
// has no indexer.
func (s supply) reach(start string, omitted []*extent) map[string]piece {
	reached := map[string]piece{"": {Range: admin.Range{From: start}}, start: {}}
	queue := []string{start, ""}
	move := func(p piece) {
		if _, known := reached[p.To]; !known && !slices.Contains(omitted, p.of) {
			reached[p.To] = p
			queue = append(queue, p.To)
		}
	}
	for ; len(queue) > 0; queue = queue[1:] {
		for _, ancestor := range s.order[queue[0]] {
			move(piece{Range: admin.Range{From: queue[0], To: ancestor}})
		}
		for _, p := range s.starting[queue[0]] {
			move(p)
		}
	}
	return reached
}

// findShortage reports whether a part of a range has fewer than the wanted number of replicas, and returns the indexers that have that
// part. omitted are those that the search has chosen so far.
func (s supply) findShortage(r admin.Range, wanted int, omitted []*extent) (keepers []*extent, found bool) {
	if len(omitted) >= wanted {
		return nil, false
	}
	reached := s.reach(r.From, omitted)
	if _, covered := reached[r.To]; !covered {
		return omitted, true
	}
	for ad := r.To; ad != r.From; ad = reached[ad].From {
		if used := reached[ad].of; used != nil {
			if keepers, found := s.findShortage(r, wanted, append(slices.Clip(omitted), used)); found {
				return keepers, true
			}
		}
	}
	return nil, false
}

// hasRanges reports whether the others have the wanted number of replicas of each range.
func (c *comparison) hasRanges(ranges []admin.Range, wanted int) bool {
	if len(ranges) == 0 {
		return true
	}
	s := c.supply()
	return !slices.ContainsFunc(ranges, func(r admin.Range) bool {
		_, isShort := s.findShortage(r, wanted, nil)
		return isShort
	})
}

// hasAllPieces reports whether needed has listed all of its content, and the others have it the wanted number of times.
func (c *comparison) hasAllPieces(wanted int) bool {
	n := &c.needed
	awaitsOnlyRemovals := c.scope == AllContent && slices.ContainsFunc(c.others, c.hasMergedAtHandoff)
	switch {
	case !n.layout.Complete, !c.isDivided() && !awaitsOnlyRemovals:
		return false
	case c.scope == AllContent && c.countInformedChains(wanted) < wanted:
		return false
	case c.scope == ConfirmedContent && n.state != held && c.countGrowing() < wanted:
		return false
	}
	return c.hasRanges(slices.Concat(n.piecesOnChain(), n.body.borrowed), wanted)
}

// isDivided reports whether some replica of the chain spans several indexers. Whole replicas are compared only by their tails, because a
// run does not show an abandoned branch within it.
func (c *comparison) isDivided() bool {
	hasPart := func(e extent) bool {
		return len(e.body.spans)+len(e.body.borrowed) > 0 || len(e.body.ranges) > 0 && e.body.ranges[0].From != ""
	}
	return hasPart(c.needed) || slices.ContainsFunc(c.others, hasPart)
}

func (c *comparison) countGrowing() (n int) {
	for i := range c.others {
		if r := &c.others[i]; r.state == growing && c.objection(r) == None {
			n++
		}
	}
	return n
}

// countInformedChains counts the replicas without a hole whose owners can learn no further removal from needed, up to the limit. Such an
// owner has read as much, or has merged all that it can of a chain that it cannot follow through the spans of its predecessors.
// Nor can it follow the chain through a holder without content.
func (c *comparison) countInformedChains(limit int) int {
	isSpanned := func(r extent) bool { return len(r.body.spans) > 0 }
	hasSpans := isSpanned(c.needed) || slices.ContainsFunc(c.others, isSpanned) || slices.ContainsFunc(c.leaving, isSpanned)
	isUnreachable := hasSpans || c.needed.state == held && len(c.needed.pieces()) == 0
	parts := c.parts()
	for i := range c.others {
		r := &c.others[i]
		hasReadAsMuch := r.read() >= c.needed.processed() && c.isOnSameBranch(r)
		hasMergedAll := isUnreachable && r.layout.Merged
		isInformed := hasReadAsMuch || hasMergedAll || c.hasMergedAtHandoff(*r)
		parts[i].Empty = !isInformed || r.foreign
	}
	return ObtainableCopies(parts, limit)
}

// hasMergedAtHandoff reports whether needed has the whole chain up to its handoff, and r is stuck at that advertisement after merging all
// that it can. That merge has applied the removals that needed has read since; see package store/internal/merge.
func (c *comparison) hasMergedAtHandoff(r extent) bool {
	ranges := c.needed.body.ranges
	if c.needed.state != held || len(ranges) == 0 || !r.layout.Merged {
		return false
	}
	whole := admin.Range{To: ranges[len(ranges)-1].To}
	return r.body.checkpoint == whole.To && Copies([]Part{{Ranges: ranges}}, whole, 0, 1) > 0
}

// Shortage is a part of an indexer's content that has too few other replicas.
type Shortage struct {
	// The part extends from Top back to the nearest of the Stops, or else to the start of the chain.
	Top   string
	Stops []string
	// Keepers are the other indexers that have it.
	Keepers []peer.ID
}

// FindShortage returns a part of needed's closed ranges of which the others are not known to have the wanted number of replicas. It
// explains a result of [Compare], which has further evidence.
func FindShortage(others []Replica, needed Replica, wanted int) (_ Shortage, found bool) {
	c := newComparison(others, needed, ReportedContent, nil)
	s := c.supply()
	if s.order == nil {
		return Shortage{}, false
	}
	for _, r := range c.needed.piecesOnChain() {
		keepers, isShort := s.findShortage(r, wanted, nil)
		if !isShort {
			continue
		}
		reached := s.reach(r.From, keepers)
		delete(reached, "")
		shortage := Shortage{Top: s.newestMissing(r, keepers), Stops: slices.Sorted(maps.Keys(reached))}
		for _, keeper := range keepers {
			shortage.Keepers = append(shortage.Keepers, keeper.end.Indexer)
		}
		return shortage, true
	}
	return Shortage{}, false
}

// newestMissing returns the newest advertisement of a range that only the omitted indexers may have.
func (s supply) newestMissing(r admin.Range, omitted []*extent) string {
	var pieces []piece
	for _, from := range slices.Sorted(maps.Keys(s.starting)) {
		pieces = append(pieces, s.starting[from]...)
	}
	pieces = slices.DeleteFunc(pieces, func(p piece) bool { return p.From == "" || slices.Contains(omitted, p.of) })
	for top := r.To; ; {
		older := s.order.upTo(top)
		i := slices.IndexFunc(pieces, func(p piece) bool {
			if p.To == top && p.of.filled {
				return true // an earlier fill of this range has ended early, at an advertisement whose order nothing shows
			}
			return p.From != top && older[p.From] && s.order.upTo(p.To)[top] && s.order.upTo(p.From)[r.From]
		})
		if i < 0 {
			return top
		}
		top = pieces[i].From
		pieces = slices.Delete(pieces, i, i+1)
	}
}
