package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// This file determines which handoffs have already taken place, so that a plan does not repeat them, and where the next one starts.

// withSuccessor returns the set of indexers from which another indexer has already taken the publisher over.
func withSuccessor(copies []placement) map[*entry]bool {
	// Return early if there is no sign of a handoff: no indexer has a closed range, or names a predecessor. This shortcut matters because
	// most publishers have never been handed off, and every plan calls this function for each publisher.
	isClosed := func(r admin.Range) bool { return r.To != "" }
	showsHandoff := func(c placement) bool { return c.Continued != "" || slices.ContainsFunc(c.Ranges, isClosed) }
	if len(copies) < 2 || !slices.ContainsFunc(copies, showsHandoff) {
		return nil
	}
	sorted := slices.SortedFunc(slices.Values(copies), func(a, b placement) int { return cmp.Compare(a.on.ID, b.on.ID) })
	done, lends := continuedByRanges(sorted), hasSpans(copies)
	for _, c := range sorted {
		// isNamedBy reports whether d names c as its predecessor (d.Continued), in a case where that proves the handoff. Normally, only
		// ranges count as proof (see continuedByRanges). The name is used in the cases in which ranges cannot show the handoff:
		//   - Either indexer has no roles API, and so reports no ranges.
		//   - d has no range.
		//   - The chain has spans or borrowed ranges. Successive owners can then stop at the same ad, so their ranges do not show who
		//     took over from whom.
		isNamedBy := func(d placement) bool {
			if d.on == c.on || d.on.Lost || d.Continued != c.on.ID {
				return false
			}
			if c.on.Plain || d.on.Plain {
				return true
			}
			rangesDoNotShow := c.Role == admin.RoleHolder && (lends || len(d.Ranges) == 0)
			return rangesDoNotShow && !isDeadEnd(d, sorted, len(sorted))
		}
		done[c.on] = done[c.on] || slices.ContainsFunc(sorted, isNamedBy)
	}
	return done
}

// continuedByRanges returns the set of indexers whose ranges show that they have a successor: their last range ends where a range of
// another indexer starts. If several indexers have stopped at the same ad, each of them needs a separate range that starts there.
func continuedByRanges(cs []placement) map[*entry]bool {
	ends := make(map[string][]*rangeEnd)
	for _, c := range cs {
		for n, r := range c.Ranges {
			if r.To != "" {
				ends[r.To] = append(ends[r.To], &rangeEnd{on: c.on, last: n == len(c.Ranges)-1, isOwner: c.Role == admin.RoleOwner})
			}
		}
	}
	done := make(map[*entry]bool)
	markContinued := func(e *rangeEnd) {
		e.continued = true
		done[e.on] = done[e.on] || e.last
	}
	successors := slices.DeleteFunc(slices.Clone(cs), func(d placement) bool { return d.on.Lost })
	for _, d := range successors {
		isPredecessorKnown := slices.ContainsFunc(cs, func(c placement) bool { return c.on.ID == d.Continued })
		for n, r := range d.Ranges {
			if n > 0 && d.Ranges[n-1].To == r.From {
				continue
			}
			named := peer.ID("")
			if isPredecessorKnown && n == lastRunStart(d.Ranges) {
				named = d.Continued
			}
			if e := findPredecessor(ends[r.From], d, named); e != nil {
				markContinued(e)
			}
		}
	}
	// A copied span can also show that a holder has a successor. Suppose that B took over from the holder A, C copied B's range, and B
	// then left the pool. C now reports a span that starts where A stopped. Treat that span as A's successor, because a second handoff
	// from A would store the span's content again.
	for _, d := range successors {
		for _, span := range d.spans {
			if e := findPredecessor(ends[span.From], d, ""); d.filled && e != nil && !e.isOwner {
				markContinued(e)
			}
		}
	}
	return done
}

// isDeadEnd reports whether the former owner c has no content from which a handoff could continue, and the same is true of all of c's
// successors. The publisher must then be handed off from c's predecessor again. depth limits the recursion, because successors can form a
// cycle.
func isDeadEnd(c placement, copies []placement, depth int) bool {
	if c.Role != admin.RoleHolder || len(c.Ranges) > 0 || c.canLend() {
		return false
	}
	return depth == 0 || !slices.ContainsFunc(copies, func(next placement) bool {
		return next.Continued == c.on.ID && !next.on.Lost && !isDeadEnd(next, copies, depth-1)
	})
}

// lastRunStart returns the smallest index n such that ranges[n:] covers a part of the chain without gaps. An indexer
// has two ranges with no gap between them if it stopped ingesting the publisher and later resumed at the same ad.
func lastRunStart(ranges []admin.Range) int {
	n := max(len(ranges)-1, 0)
	for n > 0 && ranges[n-1].To == ranges[n].From {
		n--
	}
	return n
}

// rangeEnd is a point at which an indexer stopped ingesting a chain.
type rangeEnd struct {
	on        *entry
	last      bool // the indexer has not ingested any later part of the chain
	isOwner   bool // the indexer is frozen, and has not been closed
	continued bool
}

// findPredecessor determines from which indexer successor took over the chain. ends lists the indexers that stopped at
// the ad where successor started. The result is one of these, or nil.
//
// If predecessorID is set, only that indexer is considered. predecessorID may be empty, for example if the predecessor has left the pool.
// findPredecessor then chooses in this order:
//
//  1. The indexer that successor.Continued names. A borrowed range can divide the successor's content into several ranges, so a range
//     other than the newest one can also start where the successor took over from that indexer.
//  2. An indexer that also stores a later part of the chain. Some other indexer must have taken over from it, and ingested the ads
//     between its two parts.
//  3. The first of the remaining indexers.
func findPredecessor(ends []*rangeEnd, successor placement, predecessorID peer.ID) *rangeEnd {
	var best *rangeEnd
	for _, e := range ends {
		isRuledOut := predecessorID != "" && e.on.ID != predecessorID
		if e.continued || e.on == successor.on || isRuledOut {
			continue
		}
		if e.on.ID == successor.Continued {
			return e
		}
		if best == nil || best.last && !e.last {
			best = e
		}
	}
	return best
}

// newestContentFirst orders the sources of a handoff, so that the successor ingests as little as possible.
func newestContentFirst(a, b placement) int {
	return cmp.Or(cmp.Compare(cmp.Or(b.contentHeight(), b.Height), cmp.Or(a.contentHeight(), a.Height)), highestFirst(a, b))
}

// contentHeight returns the height of the newest content that a holder has ingested. It returns 0 if that height is unknown, or if h is
// an owner. Held.Height cannot be used instead, because a holder's checkpoint keeps advancing over ads whose content it does not store.
func (h Held) contentHeight() uint64 {
	if h.Role != admin.RoleHolder || h.layout == nil {
		return 0
	}
	// A holder learns the heights of its spans only when its checkpoint reaches them. Until then, use the number of ads that the holder
	// has processed as an estimate.
	hasNoHeight := func(span admin.Range) bool { return h.heightOf(span.To) == 0 }
	if h.canLend() && h.Above > 0 && slices.ContainsFunc(h.spans, hasNoHeight) {
		return h.Height + h.Above
	}
	if len(h.layout.Heights) == 0 {
		return 0
	}
	return slices.Max(slices.Collect(maps.Values(h.layout.Heights)))
}

// substituteSource returns a holder that is not in s.sources, but can be the source of the handoff that replaces a lost owner.
//
// Without a source, a new owner normally continues from the checkpoint of another owner. If no other owner has a checkpoint, it would
// store the whole chain again, including what the holders have. A substitute source prevents that. The result has at most one element:
//
//   - The holder from which the lost owner took over. s.sources omits this holder if it seems to have a successor still. That can happen
//     if it has owned the publisher more than once, and the successor from its earlier handoff is still in the pool.
//   - Otherwise, a holder whose only content is ranges that it has copied. The new owner starts at the ad where that holder began to
//     follow the chain, and later fills restore the older content that is missing.
func (t *tally) substituteSource(s *shortage) []placement {
	p, cs := s.publisher, t.placements[s.publisher]
	isLost := func(c placement) bool { return c.on.Lost }
	offersCheckpoint := func(c placement) bool { return c.Role == admin.RoleOwner && !c.on.Lost && c.Mark != "" }
	if !slices.ContainsFunc(cs, isLost) || slices.ContainsFunc(cs, offersCheckpoint) || !t.fillsRanges(p) {
		return nil
	}
	var fallback []placement
	for _, c := range cs {
		isSource := slices.ContainsFunc(s.sources, func(source placement) bool { return source.on == c.on })
		if c.Role != admin.RoleHolder || !c.acceptsSteps() || c.on.spent[p] || isSource {
			continue
		}
		isLostSuccessor := func(next placement) bool {
			return next.on.Lost && next.Role == admin.RoleOwner && next.Continued == c.on.ID
		}
		if slices.ContainsFunc(cs, isLostSuccessor) && t.handoffReason(c) != "" {
			return []placement{c}
		}
		if c.filled && len(c.Ranges) == 0 && s.owned+len(s.sources) == 0 {
			fallback = []placement{c}
		}
	}
	return fallback
}

// replaceOutdatedSources replaces each holder in sources by a holder whose content ends later in the chain, even if that later holder
// already has a successor.
//
// The reports do not show all earlier handoffs. A holder can therefore seem to lack a successor although the ads after its last range
// have enough replicas, and a handoff from that holder would store those ads again. Starting later in the chain is safe, because fills
// then add exactly the ranges that are missing before the new owner's start.
func (t *tally) replaceOutdatedSources(p peer.ID, sources []placement) {
	if !t.fillsRanges(p) {
		return
	}
	for i, source := range sources {
		newest := source.contentHeight()
		if newest == 0 {
			continue
		}
		for _, c := range t.placements[p] {
			last, _ := c.last()
			isTaken := slices.ContainsFunc(sources, func(other placement) bool { return other.on == c.on })
			isAvailable := c.acceptsSteps() && !c.on.spent[p] && !isTaken
			if stop := c.heightOf(last.To); stop > newest && c.Role == admin.RoleHolder && isAvailable {
				sources[i], newest = c, stop
			}
		}
	}
}
