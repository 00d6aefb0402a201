package plan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file repairs publishers that have enough replicas, but are not spread over the zones (see zones.go). A handoff first moves an
// owner to another zone. Backfills then copy the older content and the off-chain content. No step deletes anything, so the number of
// replicas never falls.

// spreadMoves appends one step for each publisher that is not spread over the zones, up to the limit View.Moves. Backfills come before
// handoffs, because they finish the repairs that the handoffs of earlier plans have begun.
func (t *tally) spreadMoves(steps []Step) []Step {
	if !t.zoned || t.moves == 0 || !t.hasSeveralDomains() {
		return steps
	}
	stepped := make(map[peer.ID]bool, len(steps))
	for _, s := range steps {
		stepped[s.Publisher] = true
	}
	unspread := slices.DeleteFunc(slices.Collect(maps.Keys(t.placements)), func(p peer.ID) bool {
		return stepped[p] || !t.maySpread(p) || t.isSpread(p)
	})
	slices.Sort(unspread)
	for _, plan := range []func(peer.ID) (Step, bool){t.backfillAcrossZones, t.handOffAcrossZones} {
		for _, p := range unspread {
			if t.moves == 0 {
				return steps
			}
			if step, ok := plan(p); ok {
				steps = append(steps, step)
				t.moves--
			}
		}
	}
	return steps
}

// isSpread reports whether publisher p's owners and content are spread over the failure domains, so that no step would improve that.
func (t *tally) isSpread(p peer.ID) bool {
	return !t.lacksZones(p) && t.spreadingTarget(p) == nil && t.crowdedOwner(p) == nil
}

// lacksZones reports whether a range of publisher p is in too few failure domains, and should be copied to another one. It returns false
// while a range is also on too few indexers, because fillHoles must restore those replicas first.
func (t *tally) lacksZones(p peer.ID) bool {
	cs, wanted := t.placements[p], t.ownerDomains(p)
	if !t.fillsRanges(p) || isFilling(cs) {
		return false
	}
	return holdings.ObtainableCopies(partsOf(cs, byZone), wanted) < wanted && !t.lacksReplicas(p, wanted)
}

// hasSeveralDomains reports whether the indexers that are not lost are in more than one domain.
func (t *tally) hasSeveralDomains() bool {
	domains := make(map[holdings.Domain]bool)
	for _, e := range t.indexers {
		if !e.Lost {
			domains[e.domain] = true
		}
	}
	return len(domains) > 1
}

// spreadForDrain appends a step if a draining indexer has the publisher, and the replicas on the other indexers are not spread over the
// zones. The drain waits for that step, so View.Moves does not limit it.
func (t *tally) spreadForDrain(s *shortage, steps []Step) []Step {
	p := s.publisher
	if s.stepped || !t.isOnDrainingIndexer(p) || !t.maySpread(p) {
		return steps
	}
	step, ok := t.backfillAcrossZones(p)
	if !ok {
		step, ok = t.handOffAcrossZones(p)
	}
	if !ok {
		return steps
	}
	s.stepped = true
	return append(steps, step)
}

// maySpread reports whether publisher p may get a step that spreads its replicas over the zones. All of p's indexers must have the roles
// API, because the planner does not otherwise know what they store.
func (t *tally) maySpread(p peer.ID) bool {
	if !t.usesZones(p) || t.isExempt(p) || t.isStale(p) {
		return false
	}
	return t.v.Unread == 0 && !slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.on.Plain })
}

// backfillAcrossZones returns a Backfill step if too much of publisher p's content depends on one domain.
func (t *tally) backfillAcrossZones(p peer.ID) (Step, bool) {
	if !t.lacksZones(p) {
		return t.startBackfill(t.spreadingTarget(p))
	}
	step, outcome := t.fillOne(t.findHoles(p, t.ownerDomains(p), byZone), ReasonZone)
	if outcome != fillPlanned {
		return Step{}, false
	}
	t.moved[p] = true
	return step, true
}

// startBackfill returns a step with which an owner copies the whole chain. It reports false if the target is nil, or has too little room.
func (t *tally) startBackfill(target *placement) (Step, bool) {
	if target == nil || !t.mayCopyAll(*target) {
		return Step{}, false
	}
	target.Filling, t.moved[target.Publisher] = true, true
	return Step{Kind: Backfill, Publisher: target.Publisher, Indexer: target.on.ID, Why: ReasonZone}, true
}

// spreadingTarget returns an owner that should backfill the whole chain of publisher p, so that the owner's failure domain gets content
// that is in too few domains. It returns nil if there is no such owner. It also returns nil while a copy is running, because one backfill
// often makes the next unnecessary.
func (t *tally) spreadingTarget(p peer.ID) *placement {
	cs := t.placements[p]
	if isFilling(cs) {
		return nil
	}
	if !t.fillsRanges(p) {
		if target := t.incompleteOwner(p, t.backfillSeparates); target != nil {
			return target
		}
	}
	return t.findOffChainTarget(p, func(source placement, name string, target placement) bool {
		has := func(c placement) bool { return c.countsAsReplica() && c.hasOffChainPart(source, name) }
		return !t.hasOffChainPartIn(target.on.domain, source, name) && countDomains(cs, has) < t.ownerDomains(p)
	})
}

// incompleteOwner returns an owner of publisher p that lacks part of the chain, can backfill, and satisfies the predicate. It returns nil
// if there is none.
//
// It prefers the owner with the fewest ranges, because a backfill can take a range away from another replica. An owner may have an older
// range, from an earlier time as an owner, that is part of another replica. A backfill joins all of the owner's ranges into one, and the
// older range then no longer counts toward that other replica.
func (t *tally) incompleteOwner(p peer.ID, wanted func(placement) bool) (target *placement) {
	for i, c := range t.placements[p] {
		available := t.owns(c) && c.acceptsSteps() && len(c.Ranges) > 0
		better := target == nil || len(c.Ranges) < len(target.Ranges)
		if !available || !better {
			continue
		}
		isIncomplete := !c.hasCompleteReplica() || len(c.borrowed) > 0
		if isIncomplete && wanted(c) {
			target = &t.placements[p][i]
		}
	}
	return target
}

// backfillSeparates reports whether the owner c should backfill, so that the publisher depends less on other failure domains. That is the
// case if c's own domain has no complete replica yet, and a failure of other domains would currently leave too few replicas.
func (t *tally) backfillSeparates(c placement) bool {
	p := c.Publisher
	if t.hasReplicaIn(c.on.domain, p) {
		return false
	}
	others := t.otherDomains(c)
	wanted := t.ownerDomains(p) - 1
	leavesTooFew := func(d holdings.Domain) bool { return t.replicasOutside([]holdings.Domain{d}, p, nil, wanted) < wanted }
	return slices.ContainsFunc(others, leavesTooFew) || wanted > 1 && !t.survivesLoss(p, others, min(wanted, maxFailedDomains))
}

// handOffAcrossZones returns a Handoff step that moves an owner of publisher p to another failure domain. That domain must have at least
// two owners fewer than the owner's current domain.
//
// If the handoff would leave too few replicas outside the new domain, and the pool cannot repair that later by filling single ranges,
// handOffAcrossZones returns a Backfill step instead. A later plan then makes the handoff.
func (t *tally) handOffAcrossZones(p peer.ID) (Step, bool) {
	from := t.crowdedOwner(p)
	if from == nil || t.moved[p] {
		return Step{}, false
	}
	crowd := t.ownersIn(from.domain, p, from)
	candidates := slices.DeleteFunc(slices.Clone(t.indexers), func(e *entry) bool {
		return e.Plain || e.Standby || t.ownersIn(e.domain, p, from) >= crowd
	})
	to := t.among(candidates, p, from)
	if to == nil {
		return Step{}, false
	}
	if !t.fillsRanges(p) && !t.staysSpread(p, from, to) {
		return t.startBackfill(t.incompleteOwner(p, func(c placement) bool { return c.on != from && c.on.domain != to.domain }))
	}
	t.addOwner(to, p, from.ID)
	t.moved[p] = true
	return Step{Kind: Handoff, Publisher: p, Indexer: to.ID, From: from.ID, Why: ReasonZone}, true
}

// crowdedOwner returns the owner of publisher p that should leave the domain with the most owners. It prefers an owner without a complete
// replica, so that the domain keeps a complete one, and then the most loaded indexer. It returns nil if no domain has two owners, or if p
// is not stable: it has surplus owners, too few replicas, or an indexer that is unreachable, damaged or filling.
func (t *tally) crowdedOwner(p peer.ID) *entry {
	cs := t.placements[p]
	crowd := func(c placement) int { return t.ownersIn(c.on.domain, p, c.on) }
	if !slices.ContainsFunc(cs, func(c placement) bool { return t.owns(c) && crowd(c) > 0 }) {
		return nil
	}
	unsettled := func(c placement) bool { return !c.on.Lost && (!c.on.Reachable || c.on.Damaged || c.Filling) }
	owners := slices.DeleteFunc(slices.Clone(cs), func(c placement) bool { return !t.owns(c) })
	if slices.ContainsFunc(cs, unsettled) || len(owners) > t.desiredReplicas(p) || t.lacksReplicas(p, len(owners)) {
		return nil
	}
	owners = slices.DeleteFunc(owners, func(c placement) bool { return len(c.Ranges) == 0 || c.on.refused[p] || c.on.spent[p] })
	if len(owners) == 0 {
		return nil
	}
	return slices.MinFunc(owners, func(a, b placement) int {
		return cmp.Or(
			cmp.Compare(crowd(b), crowd(a)),
			falseFirst(a.hasCompleteReplica(), b.hasCompleteReplica()),
			cmp.Compare(b.on.index, a.on.index),
			cmp.Compare(a.on.ID, b.on.ID),
		)
	}).on
}

// hasReplicaIn reports whether the indexers of one domain will have a complete replica of publisher p.
func (t *tally) hasReplicaIn(d holdings.Domain, p peer.ID) bool {
	var within []holdings.Part
	for _, c := range t.placements[p] {
		if c.on.domain == d && c.countsAsReplica() {
			within = append(within, c.part())
		}
	}
	return holdings.Copies(within, admin.Range{}, 0, 1) > 0
}

// trueFirst is the reverse of falseFirst.
func trueFirst(a, b bool) int { return falseFirst(b, a) }

// falseFirst compares two booleans like cmp.Compare.
func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case b:
		return -1
	}
	return 1
}
