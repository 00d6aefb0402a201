package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// lacksReplicas reports whether publisher p will have fewer complete replicas than desired. Lost and draining indexers
// do not count. It returns false in two cases in which the number of replicas is unknown:
//
//   - A member has not been polled yet.
//   - One of p's replicas is on an indexer that does not report what it stores, because it has no roles API.
func (t *tally) lacksReplicas(p peer.ID, desired int) bool {
	cs := t.placements[p]
	isUnreported := func(c placement) bool { return c.on.Plain && c.countsAsReplica() }
	if len(cs) == 0 || t.v.Unread > 0 || slices.ContainsFunc(cs, isUnreported) {
		return false
	}
	return holdings.ObtainableCopies(partsOf(cs, byIndexer), desired) < desired
}

// hasCompleteReplica reports whether this indexer alone stores the complete chain.
func (h Held) hasCompleteReplica() bool {
	return holdings.Copies([]holdings.Part{{Ranges: h.Ranges}}, admin.Range{}, 0, 1) > 0
}

// isOnDrainingIndexer reports whether a draining indexer owns publisher p or keeps older content of it.
func (t *tally) isOnDrainingIndexer(p peer.ID) bool {
	return slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.on.Draining && !c.on.Lost })
}

func isFilling(cs []placement) bool {
	return slices.ContainsFunc(cs, func(c placement) bool { return c.Filling && c.countsAsReplica() })
}

// backfill appends the Backfill steps that restore missing replicas. Normally, it calls fillHoles, which restores one range at a time. If
// storetheindex has a part of the chain, backfill instead tells owners that lack the start of the chain to fetch all older ads. It
// tells only as many owners as are necessary to restore the replicas.
func (t *tally) backfill(s *shortage, steps []Step) []Step {
	p := s.publisher
	lacks := func() bool { return t.lacksReplicas(p, min(s.desired, s.owned)) }
	if s.stale || !lacks() {
		return steps
	}
	if t.fillsRanges(p) {
		return t.fillHoles(s, steps)
	}
	var eligible []*placement
	for i, c := range t.placements[p] {
		if t.owns(c) && len(c.Ranges) > 0 && !c.hasCompleteReplica() {
			eligible = append(eligible, &t.placements[p][i])
		}
	}
	slices.SortFunc(eligible, func(a, b *placement) int { return cmp.Compare(a.on.ID, b.on.ID) })
	for _, c := range eligible {
		if c.Filling {
			s.waiting = waitsFilling
			c.Ranges = []admin.Range{{}} // once the backfill ends, the indexer has the complete chain
		}
	}
	if t.usesZones(p) {
		slices.SortStableFunc(eligible, func(a, b *placement) int {
			return falseFirst(t.hasReplicaIn(a.on.domain, p), t.hasReplicaIn(b.on.domain, p))
		})
	}
	for _, c := range eligible {
		if !lacks() {
			break
		}
		if c.Filling || !c.on.Reachable || c.on.refused[p] {
			continue
		}
		c.Filling, c.Ranges = true, []admin.Range{{}}
		steps = append(steps, Step{Kind: Backfill, Publisher: p, Indexer: c.on.ID, Why: ReasonHole})
	}
	return steps
}

// backfillForMerge appends a Backfill step if an owner is stranded: it can neither reach the publisher nor merge the newer content of
// another member (admin.PublisherRole.Stranded). The step does one of two things:
//
//   - It tells the stranded owner to skip ahead to another owner's checkpoint; see strandedOwner.
//   - It tells another owner to backfill the whole chain, so that the stranded owner can merge that replica; see mergeSource.
func (t *tally) backfillForMerge(s *shortage, steps []Step) []Step {
	if c := t.strandedOwner(s.publisher); c != nil && !s.stale {
		c.Filling = true
		request := &roleops.Fill{Publisher: s.publisher, SkipsAhead: true}
		return append(steps, Step{Kind: Backfill, Publisher: s.publisher, Indexer: c.on.ID, Why: ReasonHole, fill: request})
	}
	c := t.mergeSource(s.publisher)
	if c == nil || s.stale {
		return steps
	}
	c.Filling = true
	return append(steps, Step{Kind: Backfill, Publisher: s.publisher, Indexer: c.on.ID, Why: ReasonHole})
}

// mergeSource returns an owner that has applied more ads than a stranded owner, but lacks the older part of the chain. It returns nil if
// there is none. Once the returned owner has backfilled the whole chain, the stranded owner can merge the returned owner's replica.
func (t *tally) mergeSource(p peer.ID) *placement {
	cs := t.placements[p]
	i := slices.IndexFunc(cs, func(c placement) bool { return c.stranded && t.owns(c) })
	if i < 0 || isFilling(cs) || t.lacksReplicas(p, 1) {
		return nil
	}
	applied := cs[i].Height
	// Add the ads that the stranded owner has applied beyond its checkpoint (Held.Above). If Held.Unsure is set, that number is unusable,
	// because it also includes ads that the owner skipped while it was frozen.
	if !cs[i].Unsure {
		applied += cs[i].Above
	}
	for n, c := range cs {
		isAhead := n != i && c.Height+c.Above > applied
		lacksOlderAds := len(c.Ranges) > 0 && !c.hasCompleteReplica()
		canBackfill := t.owns(c) && c.acceptsSteps() && t.mayCopyAll(c)
		if isAhead && lacksOlderAds && canBackfill {
			return &cs[n]
		}
	}
	return nil
}

// release appends Release steps, which delete a publisher's content from an indexer. It does so if the publisher never
// served an ad, or if the indexer is draining.
//
// A draining indexer keeps its content until other indexers report that they have it too; steps that are only planned
// do not count. If the drain cannot make progress, release increments the indexer's counter in stuck.
//
// On an indexer without the roles API, a release only stops the syncing of the publisher.
func (t *tally) release(s *shortage, steps []Step, stuck map[peer.ID]int) []Step {
	p := s.publisher
	for _, c := range t.placements[p] {
		switch {
		case !c.on.Reachable || c.on.refused[p]:
			continue
		case s.stale:
			steps = append(steps, Step{Kind: Release, Publisher: p, Indexer: c.on.ID, Why: ReasonStale})
			continue
		case !c.on.Draining || s.stepped:
			continue
		}
		result := t.compareForDrain(c)
		empty := c.deleted || c.isEmpty(c.on.Plain) && result.Cause != holdings.OtherBranch
		switch {
		case result.Enough(), empty && s.owned >= s.desired:
			steps = append(steps, Step{Kind: Release, Publisher: p, Indexer: c.on.ID, Why: ReasonDrain})
		case t.isDrainStuck(s, result.Cause):
			stuck[c.on.ID]++
		}
	}
	return steps
}

// isDrainStuck reports whether a drain is stuck on s's publisher: the draining indexer cannot release the publisher, and neither a step
// nor a running copy will change that. cause is the reason why the indexer cannot release the publisher now.
func (t *tally) isDrainStuck(s *shortage, cause holdings.Cause) bool {
	switch {
	case s.owned < s.desired, s.waiting == WaitsRoom, t.beginningLost(s.publisher):
		return true
	case cause == holdings.OffChain:
		return !isFilling(t.placements[s.publisher])
	}
	return cause == holdings.Damaged
}

// beginningLost reports whether the start of publisher p's chain is out of reach for all of p's indexers that are neither lost nor
// draining. That is the case if each of them took p over in a handoff, and so lacks the start, and also has no roles API, and so cannot
// backfill it.
func (t *tally) beginningLost(p peer.ID) bool {
	return !slices.ContainsFunc(t.placements[p], func(c placement) bool {
		return c.countsAsReplica() && (!c.on.Plain || c.Continued == "")
	})
}

// lacksBeginning reports whether the owner c will never have the start of the chain. That is the case if both of these
// are true:
//
//   - The owner has no roles API, so it cannot backfill older ads.
//   - The older ads are on a previous owner that is lost or draining.
//
// The previous owner may itself have got the publisher by a handoff, and be missing the start of the chain. A former
// owner never backfills, so lacksBeginning then checks the owner before that one, and so on.
func (t *tally) lacksBeginning(c placement) bool {
	if !c.on.Plain {
		return false
	}
	cs := t.placements[c.Publisher]
	for range cs { // the number of iterations is bounded, because handoffs can form a cycle
		from := slices.IndexFunc(cs, func(d placement) bool { return d.on.ID == c.Continued })
		if from < 0 {
			return false
		}
		c = cs[from]
		if !c.countsAsReplica() {
			return true
		}
		hasBeginning := slices.ContainsFunc(c.Ranges, func(r admin.Range) bool { return r.From == "" })
		if !c.on.Plain && (hasBeginning || t.owns(c)) {
			return false
		}
	}
	return false
}

// isEmpty reports whether the indexer is known to have no content for the publisher.
func (h *Held) isEmpty(noRolesAPI bool) bool {
	if noRolesAPI {
		return !h.Unsure
	}
	if h.log != nil {
		return !h.log.HasItems()
	}
	hasCheckpoint := h.Mark != "" || max(h.Height, h.Top) > 0
	return !hasCheckpoint && !h.Loose && len(h.spans) == 0
}
