package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/content/offchain"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file plans the replication of off-chain parts: abandoned branches of a chain, and imports. The publisher does not serve them, so
// indexers can get them only from each other.
//
// If such a part has a range, any indexer with room can fill it, just as it would fill a hole of the chain. A part without a range, such
// as an import, is preferably copied by an owner, together with a backfill of the whole chain.

// lacksOffChainReplicas reports whether an indexer has to copy off-chain content of publisher p.
func (t *tally) lacksOffChainReplicas(p peer.ID) bool {
	return t.offChainTarget(p) != nil || t.findOffChainHole(p) != nil
}

// isFromFork reports whether r, which is one of h's ranges, results from a fork. Such a range is either on an abandoned branch, or is the
// empty range that leads from that branch back to the fork point (a rewind). The count of a chain's replicas ignores both kinds.
func (h Held) isFromFork(r admin.Range) bool {
	part := h.part()
	return part.IsAbandoned(r) || part.IsRewind(r)
}

// offChainParts returns a holdings.Part for each placement, for counting the replicas of off-chain content. The content of lost and
// draining indexers does not count, but their reports still show which range belongs to each name of off-chain content.
func offChainParts(cs []placement, counted unit) []holdings.Part {
	parts := make([]holdings.Part, len(cs))
	for i, c := range cs {
		parts[i] = c.part()
		parts[i].LacksContent = !c.countsAsReplica()
		if last, ok := c.last(); ok && last.To == "" && c.Mark != "" && len(c.borrowed) == 0 && !c.OffChain {
			// This owner may not have noticed the fork yet, in which case its open range includes the abandoned branch. Only closed
			// ranges count as off-chain replicas, so add the content up to the owner's checkpoint as a closed range.
			parts[i].Spans = append(slices.Clip(c.spans), admin.Range{From: last.From, To: c.Mark})
		}
		if counted == byZone {
			parts[i].Zone = c.on.Zone
		}
	}
	return parts
}

// offChainHole is an off-chain part that has too few replicas.
type offChainHole struct {
	holdings.OffChainHole
	source  *placement
	counted unit
}

// findOffChainHole returns an off-chain part of publisher p that has too few replicas and can be copied, or nil. It examines the parts of
// lost and draining indexers first, because their ranges are exactly what the pool lacks. The remaining indexers may have divided the
// same branch into different ranges, so copying one of their ranges could copy more than is missing.
func (t *tally) findOffChainHole(p peer.ID) *offChainHole {
	if h := t.findOffChainHoleOn(p, func(c placement) bool { return !c.countsAsReplica() }); h != nil {
		return h
	}
	return t.findOffChainHoleOn(p, placement.countsAsReplica)
}

// awaitsOffChainFill reports whether an off-chain part of c has yet to get all of its replicas.
func (t *tally) awaitsOffChainFill(c placement) bool {
	return t.findOffChainHoleOn(c.Publisher, func(other placement) bool { return other.on == c.on }) != nil
}

// findOffChainHoleOn is like findOffChainHole, but examines only the parts of the placements for which selects returns true.
func (t *tally) findOffChainHoleOn(p peer.ID, selects func(placement) bool) *offChainHole {
	cs := t.placements[p]
	for i, c := range cs {
		if !c.OffChain || !selects(c) || !t.fillsRanges(p) {
			continue
		}
		h := offChainHoleOf(cs, i, t.desiredReplicas(p), byIndexer)
		if h == nil && t.usesZones(p) {
			h = offChainHoleOf(cs, i, min(t.ownerDomains(p), t.desiredReplicas(p)), byZone)
		}
		if h != nil {
			return h
		}
	}
	return nil
}

// offChainHoleOf returns an off-chain part of cs[source] that has fewer than the wanted number of replicas and can be copied, or nil.
func offChainHoleOf(cs []placement, source, wanted int, counted unit) *offChainHole {
	parts := offChainParts(cs, counted)
	responds := func(i int) bool { return cs[i].on.Reachable && !cs[i].on.Lost }
	for _, name := range parts[source].OffChain {
		h, isShort := holdings.FindOffChainHole(parts, source, name, wanted)
		// The shortage may not be real. Indexers notice a fork at different times, and one that has not noticed it yet has the abandoned
		// branch without reporting its name. A copy would then be wasted. If the source stays in the pool, waiting puts no content at
		// risk, so ask SeemsToLackOffChain to confirm the shortage. That function also counts replicas that are likely but not proven.
		if isShort && cs[source].countsAsReplica() {
			isShort = holdings.SeemsToLackOffChain(parts, source, name, wanted)
		}
		hasSource := responds(source) || slices.ContainsFunc(h.Keepers, responds)
		if isShort && hasSource && !offchain.IsUnserved(offchain.Parse(name)) {
			h.Top = cmp.Or(h.Top, offchain.End(offchain.Parse(name)).String())
			return &offChainHole{OffChainHole: h, source: &cs[source], counted: counted}
		}
	}
	return nil
}

// fillOffChain appends a step that fills one off-chain part of s's publisher, unless another copy is running.
func (t *tally) fillOffChain(s *shortage, steps []Step) []Step {
	p, cs := s.publisher, t.placements[s.publisher]
	if s.stale || s.stepped || t.v.Unread > 0 || isFilling(cs) {
		return steps
	}
	h := t.findOffChainHole(p)
	if h == nil {
		return steps
	}
	target, zones := t.offChainFillTarget(h)
	switch {
	case target == nil && len(h.Keepers) < min(t.countStaying(), t.desiredReplicas(p)):
		s.waiting = WaitsRoom
		t.noteUnfilled(p, 1, zones)
		return steps
	case target == nil, target.refusesFill(p):
		return steps
	}
	why := ReasonOffChain
	if h.source.on.Draining {
		why = ReasonLeft
	}
	request := &roleops.Fill{
		Publisher: p, Top: h.Top, Stops: h.Stops[:min(len(h.Stops), roleops.MaxStops)],
		KeepsRoom: t.mustKeepRoom(target, p), OffChain: true,
	}
	t.noteFilling(p, target)
	return append(steps, Step{Kind: Backfill, Publisher: p, Indexer: target.ID, Why: why, fill: request})
}

// countStaying returns the number of indexers that are neither lost nor draining.
func (t *tally) countStaying() (n int) {
	for _, e := range t.indexers {
		if !e.Lost && !e.Draining {
			n++
		}
	}
	return n
}

// offChainFillTarget returns the indexer that should fill an off-chain part, or nil. It also returns the failure domains that already
// have the part. It prefers an owner with ample room as the target, because two owners can later merge their replicas only if both have
// the same off-chain parts.
func (t *tally) offChainFillTarget(h *offChainHole) (target *entry, domains []holdings.Domain) {
	p := h.source.Publisher
	var keepers []*entry
	for _, i := range h.Keepers {
		keepers = append(keepers, t.placements[p][i].on)
		domains = append(domains, t.placements[p][i].on.domain)
	}
	sharesZone := func(e *entry) bool { return slices.Contains(domains, e.domain) }
	needsOtherZone := h.counted == byZone || t.keepsZonesApart(p) && t.hasIndexerOutside(domains)
	candidates := slices.DeleteFunc(slices.Clone(t.indexers), func(e *entry) bool {
		isApart := !slices.Contains(keepers, e) && !(needsOtherZone && sharesZone(e))
		return !isApart || !t.canFill(e, p) || !t.hasRoomFor(e, p, h.Top)
	})
	if len(candidates) == 0 {
		return nil, domains
	}
	bytes := t.holeBytes(p)
	isRoomyOwner := func(e *entry) bool { return t.ownsNow(e, p) && e.isRoomyFor(bytes) }
	return slices.MinFunc(candidates, func(a, b *entry) int {
		return cmp.Or(
			falseFirst(a.refusesFill(p), b.refusesFill(p)),
			falseFirst(sharesZone(a), sharesZone(b)),
			trueFirst(isRoomyOwner(a), isRoomyOwner(b)),
			mostRoomFirst(a, b),
		)
	}), domains
}

// backfillOffChain appends a Backfill step that makes an owner copy off-chain content, if some of that content has too few replicas.
//
// It appends nothing while another copy of the publisher is running, because consecutive copies spread the content further than
// concurrent ones. For example, if B first copies from A, and C then copies from B, C gets the parts of both A and B. If both copies ran
// at the same time, C could miss the parts of A.
func (t *tally) backfillOffChain(s *shortage, steps []Step) []Step {
	if s.stale || isFilling(t.placements[s.publisher]) {
		return steps
	}
	target := t.offChainTarget(s.publisher)
	if target == nil {
		return steps
	}
	why := ReasonOffChain
	if t.isOnDrainingIndexer(s.publisher) {
		why = ReasonLeft
	}
	target.Filling = true
	return append(steps, Step{Kind: Backfill, Publisher: s.publisher, Indexer: target.on.ID, Why: why})
}

// offChainTarget returns an owner of publisher p that should copy an off-chain part, or nil. The owner lacks the part, and the part has
// too few replicas. offChainTarget prefers an owner in a zone that does not have the part.
func (t *tally) offChainTarget(p peer.ID) *placement {
	if t.usesZones(p) {
		target := t.findOffChainTarget(p, func(source placement, name string, target placement) bool {
			return t.needsAnotherReplica(source, name) && !t.hasOffChainPartIn(target.on.domain, source, name)
		})
		if target != nil {
			return target
		}
	}
	return t.findOffChainTarget(p, func(source placement, name string, _ placement) bool { return t.needsAnotherReplica(source, name) })
}

// findOffChainTarget returns an owner of publisher p that lacks an off-chain part of another indexer (the source), or nil. The callback
// needs decides whether the named part of a source should be copied to a given owner. findOffChainTarget prefers an owner with the
// complete chain, because any other owner would first have to backfill all older content.
func (t *tally) findOffChainTarget(p peer.ID, needs func(source placement, name string, target placement) bool) (target *placement) {
	cs := t.placements[p]
	for _, source := range cs {
		if !source.OffChain || !source.on.Reachable || source.on.Lost {
			continue
		}
		for _, name := range source.part().OffChain {
			if _, isRange := holdings.OffChainRange(offChainParts(cs, byIndexer), name); isRange && t.fillsRanges(p) {
				continue
			}
			for i, c := range cs {
				better := target == nil || c.hasCompleteReplica() && !target.hasCompleteReplica()
				if better && t.canCopyOffChain(c) && !c.hasOffChainPart(source, name) && needs(source, name, c) {
					target = &cs[i]
				}
			}
		}
	}
	return target
}

// canCopyOffChain reports whether c is an owner that can copy off-chain content now. That requires a checkpoint.
func (t *tally) canCopyOffChain(c placement) bool {
	return c.reported != nil && c.Mark != "" && t.owns(c) && !c.on.Plain && c.on.Reachable && !c.on.refused[c.Publisher] &&
		t.mayCopyAll(c)
}

// needsAnotherReplica reports whether too few indexers have the named off-chain part of source.
func (t *tally) needsAnotherReplica(source placement, name string) bool {
	cs := t.placements[source.Publisher]
	i := slices.IndexFunc(cs, func(c placement) bool { return c.on == source.on })
	_, isShort := holdings.FindOffChainHole(offChainParts(cs, byIndexer), i, name, t.desiredReplicas(source.Publisher))
	return isShort
}

// keepsOffChainReplicas reports whether each off-chain part of c would have the desired number of replicas after a cleanup. The cleanup
// deletes the publisher's content from c's indexer, and from the indexers in the set gone.
func (t *tally) keepsOffChainReplicas(c placement, gone map[peer.ID]bool) bool {
	cs, desired := t.placements[c.Publisher], t.desiredReplicas(c.Publisher)
	parts := offChainParts(cs, byIndexer)
	for i, other := range cs {
		if other.on == c.on || gone[other.on.ID] {
			parts[i] = parts[i].OrderOnly()
		}
	}
	return holdings.OffChainCopies(append(parts, c.part().OrderOnly()), len(parts), desired) == desired
}

// hasOffChainPartIn reports whether an indexer in domain d is known to have the named off-chain part of source, and will keep it.
func (t *tally) hasOffChainPartIn(d holdings.Domain, source placement, name string) bool {
	return slices.ContainsFunc(t.placements[source.Publisher], func(c placement) bool {
		return c.on.domain == d && c.countsAsReplica() && c.hasOffChainPart(source, name)
	})
}

// hasOffChainPart reports whether c's indexer is known to have the off-chain part of source that has the given name. If the name is
// empty, the part cannot be identified on other indexers, so the result is true only for the source itself.
func (c placement) hasOffChainPart(source placement, name string) bool {
	return c.on == source.on || name != "" && c.reported != nil && slices.Contains(c.reported.OffChainParts, name)
}
