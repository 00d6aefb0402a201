package holdings

import (
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// This file compares replicas by their closed ranges, which it calls pieces. Unlike the comparison of tails, that requires neither counts
// of advertisements nor an owner that has caught up. The other indexers have a range if a path leads from the range's start to its end.
// The path may move forward only through the other indexers' pieces, but may move back to any known ancestor (order.go):
//
//	the range to find         ├──────────┤
//	the others' pieces  ├──────────┼────────────┤    The path moves back, forward through both pieces, and back again.
//
// Such a path passes each advertisement of the range in the forward direction, which proves that one of the others has it.

// maxPieces limits the number of a chain's ranges that are compared as pieces, because the cost is quadratic.
const maxPieces = 4096

// supply holds the closed ranges of the indexers whose content counts, and the known order of the advertisements.
type supply struct {
	order    order
	starting map[string][]piece // by Range.From
}

// piece is a closed range of one indexer.
type piece struct {
	admin.Range
	of *extent
}

// supply returns the closed ranges of the other indexers. The result is empty if the reports exceed maxPieces.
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

// reach returns the advertisements that can be reached from start, or from the start of the chain, by a series of steps. Each step goes
// either forward from the start of a piece to its end, or back from an advertisement to a known ancestor. The pieces of the omitted
// indexers are not used. If an advertisement is reached, the remaining indexers have everything after start, up to that advertisement.
//
// The result maps each reached advertisement to the step that led to it, so the caller can retrace the steps. A step back is represented
// by a piece that belongs to no indexer (piece.of is nil).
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

// findShortage reports whether some section of the range r has fewer than the wanted number of replicas. If so, it also returns the
// indexers that have that section.
//
// It first looks for pieces that cover r once. For each indexer that supplies one of them, it then calls itself with that indexer added to
// omitted, to check that r is also covered without it. omitted thus lists the indexers that are already counted as replicas of the
// section, and is nil in the outermost call.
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

// hasAllPieces reports whether c.needed has listed all of its content as closed ranges, and the other indexers have the wanted number of
// replicas of each range.
func (c *comparison) hasAllPieces(wanted int) bool {
	n := &c.needed
	awaitsOnlyRemovals := c.scope == AllContent && (n.isHeldWithoutPieces() || slices.ContainsFunc(c.others, c.hasMergedAtHandoff))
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

// isHeldWithoutPieces reports whether the indexer is a holder that lists no closed range with content.
func (e *extent) isHeldWithoutPieces() bool { return e.state == held && len(e.pieces()) == 0 }

// isDivided reports whether some replica of the chain spans several indexers.
//
// The comparison by closed ranges in this file is normally used only if that is the case. It is less reliable than the comparison of
// tails, because it also trusts the sequences of ads that each indexer lists (admin.Layout.Runs). Such a sequence does not show whether
// it includes an abandoned branch.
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

// countInformedChains counts the replicas of the whole chain that would lose no removal if c.needed were deleted, up to the limit. A
// replica counts if its owner is informed, which means that it could learn no further removal from c.needed. An owner is informed in each
// of these cases:
//
//   - It has read at least as many advertisements as c.needed has applied, on the same branch.
//   - It has merged all that it can from other members, and has no way to read further. It has none if the chain continues only in the
//     spans of earlier owners, or if c.needed is a holder without content.
//   - It is stuck at the handoff of c.needed; see hasMergedAtHandoff.
func (c *comparison) countInformedChains(limit int) int {
	isSpanned := func(r extent) bool { return len(r.body.spans) > 0 }
	hasSpans := isSpanned(c.needed) || slices.ContainsFunc(c.others, isSpanned) || slices.ContainsFunc(c.leaving, isSpanned)
	isUnreachable := hasSpans || c.needed.isHeldWithoutPieces()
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

// hasMergedAtHandoff reports whether both of these are true:
//
//   - c.needed is a holder that has the whole chain up to the advertisement at which it handed the publisher over.
//   - r has merged all that it can from other members, and its checkpoint is stuck at that advertisement.
//
// The merge has then also applied the removals that the holder has read since its handoff; see package store/internal/merge.
func (c *comparison) hasMergedAtHandoff(r extent) bool {
	ranges := c.needed.body.ranges
	if c.needed.state != held || len(ranges) == 0 || !r.layout.Merged {
		return false
	}
	whole := admin.Range{To: ranges[len(ranges)-1].To}
	return r.body.checkpoint == whole.To && Copies([]Part{{Ranges: ranges}}, whole, 0, 1) > 0
}

// Shortage is a range of an indexer's content that has too few replicas on other indexers.
type Shortage struct {
	// The range extends from Top back to the nearest of the Stops, or else to the start of the chain.
	Top   string
	Stops []string
	// Keepers are the other indexers that have the range.
	Keepers []peer.ID
}

// FindShortage examines the closed ranges of the needed replica, and returns a section of which the others are not known to have the
// wanted number of replicas. Use it only to locate a shortage that [Compare] has reported. Compare has further evidence, and may find
// enough replicas where FindShortage does not.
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

// newestMissing returns the newest advertisement of the range r that may be on no indexer other than the omitted ones.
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
				// p is a partial copy of r: an earlier fill stored only the newest advertisements of r. Accept p without the check below.
				// That check requires p.From to be a known ancestor of top within r, and no report shows where p.From is in the order.
				return true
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
