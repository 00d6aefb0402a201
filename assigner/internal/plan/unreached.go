package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file replicates the ranges that owners cannot reach. When an owner freezes, the runs of ads that it has applied beyond its
// checkpoint become closed ranges, called spans. If the publisher then fails, the next owners never read the ads of those spans. holes.go
// does not notice that the spans lack replicas, because the open ranges of the owners appear to include them:
//
//	A, frozen    ✓ ✓ · · · ✓ ✓ ✓ ✓
//	B, frozen    ✓ ✓ · · · · · ✓ ✓        Two advertisements are only on A.
//	owners           ? ? ? ? ? ? ?

// unreached is a range that has too few replicas, and that no owner will get without a fill.
type unreached struct {
	holdings.Shortage
	source *placement
}

// findUnreached returns an unreached range of publisher p, or nil.
func (t *tally) findUnreached(p peer.ID) *unreached {
	isStuck, isBroken := t.hasStuckOwners(p), t.hasUnobtainableRange(p)
	if !isStuck && !isBroken {
		return nil
	}
	// The first indexer with a shortage becomes the source, so the order matters:
	//   - Indexers that stay in the pool come before draining ones. If both have the range, the new replica must avoid the zone of the
	//     one that stays, and shortageOn considers zones only for such an indexer.
	//   - Indexers with copied ranges (Held.filled) come last of all. A copied range may still be incomplete, and can be compared with
	//     other replicas only once the rest of it has been copied.
	cs := slices.SortedStableFunc(slices.Values(t.placements[p]), func(a, b placement) int {
		return cmp.Or(falseFirst(a.filled, b.filled), falseFirst(a.on.Draining, b.on.Draining))
	})
	for i, c := range cs {
		mayBeUnreached := isStuck || c.on.Draining
		if c.on.Lost || c.layout == nil || !mayBeUnreached {
			continue
		}
		if shortage, found := t.shortageOn(c); found {
			return &unreached{shortage, &cs[i]}
		}
	}
	return nil
}

// hasStuckOwners reports whether publisher p has spans or borrowed ranges, and its owners can make no more progress: the publisher is
// unavailable, merges add nothing more, and no copy is running.
func (t *tally) hasStuckOwners(p peer.ID) bool {
	mayProgress := func(c placement) bool {
		isStuck := c.layout != nil && c.layout.Merged && c.layout.Complete
		return !c.on.Lost && t.owns(c) && !isStuck
	}
	cs := t.placements[p]
	return hasSpans(cs) && t.isQuiet(p) && !slices.ContainsFunc(cs, mayProgress)
}

// hasUnobtainableRange reports whether publisher p has an unobtainable range: one that no member has, and that the publisher has lost. It
// returns false while a step may be about to change p's replicas; see isQuiet.
//
// An unobtainable range matters for a drain. findHoles treats the older ranges of a draining indexer as part of the unobtainable one, and
// so does not report that they must be copied. findUnreached has to find them instead.
func (t *tally) hasUnobtainableRange(p peer.ID) bool {
	reportsOne := func(c placement) bool { return c.countsAsReplica() && len(holdings.UnobtainableOf(c.layout)) > 0 }
	return slices.ContainsFunc(t.placements[p], reportsOne) && t.isQuiet(p)
}

// isQuiet reports whether the planner may start a fill for publisher p, no fill is running, and all of p's indexers that are not lost
// have reported their current state.
func (t *tally) isQuiet(p peer.ID) bool {
	isUnknown := func(c placement) bool {
		isCurrent := c.reported != nil && c.on.Reachable && !c.on.Damaged
		return !c.on.Lost && !isCurrent
	}
	cs := t.placements[p]
	mayFill := t.fillsRanges(p) && slices.ContainsFunc(cs, t.owns)
	return mayFill && t.v.Unread == 0 && !isFilling(cs) && !slices.ContainsFunc(cs, isUnknown)
}

// shortageOn returns a part of c's content that too few other indexers have.
func (t *tally) shortageOn(c placement) (_ holdings.Shortage, found bool) {
	p, needed := c.Publisher, c.replica()
	needed.OffChain = false // off-chain parts are replicated separately; see offchain.go
	find := func(others []holdings.Replica, scope holdings.Scope, wanted int) (holdings.Shortage, bool) {
		if wanted < 1 || holdings.Compare(others, needed, scope, wanted).Enough() {
			return holdings.Shortage{}, false
		}
		return holdings.FindShortage(others, needed, wanted)
	}
	others := t.replicas(p, c.on)
	if c.on.Draining {
		return find(others, holdings.AllContent, t.desiredReplicas(p))
	}
	if shortage, found := find(others, holdings.ConfirmedContent, t.desiredReplicas(p)-1); found || !t.usesZones(p) {
		return shortage, found
	}
	inSameZone := func(r holdings.Replica) bool { return holdings.DomainOf(r.End.Indexer, r.Zone) == c.on.domain }
	return find(holdings.Without(others, inSameZone), holdings.ConfirmedContent, t.ownerDomains(p)-1)
}

// fillUnreached appends a step that copies an unreached range of s's publisher, unless owners are missing or its replicas have holes.
func (t *tally) fillUnreached(s *shortage, steps []Step) []Step {
	p := s.publisher
	hasItsOwners := !s.stepped && s.owned >= s.desired
	if s.stale || !hasItsOwners || t.lacksReplicas(p, s.desired) {
		return steps
	}
	u := t.findUnreached(p)
	if u == nil {
		return steps
	}
	var keepers []*entry
	var taken []holdings.Domain
	var height uint64
	for _, c := range t.placements[p] {
		if c.countsAsReplica() && (c.on == u.source.on || slices.Contains(u.Keepers, c.on.ID)) {
			keepers = append(keepers, c.on)
			taken = append(taken, c.on.domain)
		}
		if !c.on.Lost {
			height = max(height, c.read())
		}
	}
	if !t.usesZones(p) || t.ownerDomains(p) <= len(taken) {
		taken = nil
	}
	candidates := slices.DeleteFunc(slices.Clone(t.indexers), func(e *entry) bool {
		addsReplica := !slices.Contains(keepers, e) && !slices.Contains(taken, e.domain)
		return !addsReplica || !t.canFill(e, p) || !t.hasRoomFor(e, p, u.Top)
	})
	hasRoom := len(candidates) > 0
	candidates = slices.DeleteFunc(candidates, func(e *entry) bool { return e.refusesFill(p) })
	if len(candidates) == 0 {
		// No indexer can copy the range. Report that as a lack of room in two cases:
		//   - No possible target has room.
		//   - The range did not fit on one indexer, and those with room have rejected the request. An owner may reject the rest of a
		//     partially copied range, because it cannot determine where that rest belongs in the chain. A new indexer never has that
		//     problem, so the remedy is the same as in the first case: adding an indexer.
		if !hasRoom || slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.unfilledTo == u.Top }) {
			s.waiting = WaitsRoom
			t.noteUnfilled(p, 1, taken)
		}
		return steps
	}
	// Prefer a target that is not a successor of an indexer that already has the range (one of keepers). This avoids a surplus replica if
	// the publisher returns. A successor would then only borrow the range, so a copy on it would be an extra replica. Any other owner
	// would ingest the range anyway, so a copy on it adds nothing in the end.
	continuesKeeper := make(map[*entry]bool)
	for _, c := range t.placements[p] {
		earlier := predecessors(c, t.placements[p])
		continuesKeeper[c.on] = slices.ContainsFunc(keepers, func(keeper *entry) bool { return earlier[keeper] })
	}
	target := slices.MinFunc(candidates, func(a, b *entry) int {
		return cmp.Or(falseFirst(a.Standby, b.Standby), falseFirst(continuesKeeper[a], continuesKeeper[b]), mostRoomFirst(a, b))
	})
	target.promised += u.source.bytes()
	s.stepped = true
	request := &roleops.Fill{
		Publisher: p, Top: u.Top, Stops: u.Stops[:min(len(u.Stops), roleops.MaxStops)], Height: height,
		KeepsRoom: t.mustKeepRoom(target, p),
	}
	return append(steps, Step{Kind: Backfill, Publisher: p, Indexer: target.ID, Why: ReasonHole, fill: request})
}

// predecessors returns the holder from which c's indexer took the publisher over, the predecessor of that holder, and so on, as far as
// the placements cs show them.
func predecessors(c placement, cs []placement) map[*entry]bool {
	found := make(map[*entry]bool)
	for id := c.Continued; ; {
		i := slices.IndexFunc(cs, func(c placement) bool { return c.on.ID == id })
		if i < 0 || found[cs[i].on] || cs[i].Role != admin.RoleHolder {
			return found
		}
		found[cs[i].on], id = true, cs[i].Continued
	}
}
