package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// Needing returns the publishers that would have too few complete replicas without the indexer. If there are any, the
// indexer must be drained before it leaves the pool. Needing uses what the other indexers have reported, and ignores
// content that they have yet to fetch.
func Needing(v View, indexer peer.ID) []peer.ID {
	t := newTally(v)
	if v.Segments {
		return t.needingSegments(indexer)
	}
	return t.publishersOn(indexer, func(c placement) bool { return !c.on.Lost && t.needs(c) })
}

// publishersOn returns the indexer's publishers whose placement satisfies the predicate, sorted by ID.
func (t *tally) publishersOn(indexer peer.ID, wanted func(placement) bool) (publishers []peer.ID) {
	for p, cs := range t.placements {
		if slices.ContainsFunc(cs, func(c placement) bool { return c.on.ID == indexer && wanted(c) }) {
			publishers = append(publishers, p)
		}
	}
	slices.Sort(publishers)
	return publishers
}

func (t *tally) needs(c placement) bool {
	p, e := c.Publisher, c.on
	if c.isEmpty(e.Plain) {
		return !slices.ContainsFunc(t.placements[p], func(d placement) bool { return d.on != e && t.owns(d) })
	}
	desired := t.desiredReplicas(p)
	left := holdings.Compare(t.replicas(p, e), c.replica(), holdings.AllContent, desired).Replicas
	if left == desired {
		return !t.compareAcrossZones(c, t.replicas(p, e), t.ownerDomains(p)-1).Enough()
	}
	return left == 0 || e.Plain || left < holdings.Count(t.replicas(p, nil), 0, desired)
}

// Surplus returns the Release steps that delete redundant content from former owners. Content is redundant if other
// indexers have enough complete replicas of it, and these would survive the loss of a zone. An operator has to request
// these steps; Plan never removes surplus content.
//
// Surplus assumes that no chain has forked, because the assigner compares branches only once a cleanup has begun.
func Surplus(v View) []Step { return surplusSteps(v, false) }

// VerifiedSurplus is like Surplus, but does not release content that may be on a different branch than the owners.
func VerifiedSurplus(v View) []Step { return surplusSteps(v, true) }

func surplusSteps(v View, verify bool) []Step {
	t := newTally(v)
	var steps []Step
	for p, cs := range t.placements {
		if t.busy[p] || slices.ContainsFunc(cs, func(c placement) bool { return c.on.Plain }) {
			continue
		}
		steps = t.surplus(p, verify, steps)
	}
	slices.SortFunc(steps, func(a, b Step) int {
		return cmp.Or(cmp.Compare(a.Publisher, b.Publisher), cmp.Compare(a.Indexer, b.Indexer))
	})
	return steps
}

// cleanupOrder sorts indexers by how much the pool gains from freeing their space. Indexers that are not frozen come first, then those
// with the least room, and then those that store the most.
func cleanupOrder(a, b *entry) int {
	return cmp.Or(falseFirst(a.Frozen, b.Frozen), cmp.Compare(a.Room, b.Room), cmp.Compare(b.Stored, a.Stored), cmp.Compare(a.ID, b.ID))
}

// surplus appends a Release step for each former owner of publisher p whose content is redundant, in cleanupOrder.
func (t *tally) surplus(p peer.ID, verify bool, steps []Step) []Step {
	owners := 0
	for _, c := range t.placements[p] {
		if t.owns(c) {
			owners++
		}
	}
	holders := slices.DeleteFunc(slices.Clone(t.placements[p]), func(c placement) bool {
		// Only an indexer that has stopped ingesting can be cleaned up. Besides holders, that includes a frozen owner if the publisher
		// has enough active owners. A cleanup must not wait for a handoff to make that owner a holder: if all active owners have taken
		// over from other indexers, there will be no such handoff.
		stopped := c.Role == admin.RoleHolder || c.on.Frozen && owners >= t.desiredReplicas(p)
		return !stopped || !c.on.Reachable || c.on.refused[p]
	})
	slices.SortFunc(holders, func(a, b placement) int { return cleanupOrder(a.on, b.on) })
	gone := make(map[peer.ID]bool)
	for _, c := range holders {
		others := slices.DeleteFunc(t.replicas(p, c.on), func(r holdings.Replica) bool { return gone[r.End.Indexer] })
		if verify {
			t.addBranches(others)
		}
		replicated := t.compareForDeletion(c, others, max(t.ownerDomains(p)-1, 1)).Enough() && t.keepsOffChainReplicas(c, gone)
		if replicated && t.keepsReplicas(c, gone) {
			gone[c.on.ID] = true
			steps = append(steps, Step{Kind: Release, Publisher: p, Indexer: c.on.ID, Why: ReasonClean})
		}
	}
	return steps
}

// keepsReplicas reports whether c's publisher would provably have enough replicas without c's indexer and the indexers in the set gone. A
// cleanup requires this, because the next plan would otherwise copy the deleted content again.
func (t *tally) keepsReplicas(c placement, gone map[peer.ID]bool) bool {
	p := c.Publisher
	others := slices.DeleteFunc(slices.Clone(t.placements[p]), func(other placement) bool { return other.on == c.on || gone[other.on.ID] })
	hasEnough := func(counted unit, wanted int) bool {
		return holdings.Copies(partsOf(others, counted), admin.Range{}, 0, wanted) == wanted
	}
	return hasEnough(byIndexer, t.desiredReplicas(p)) && (!t.usesZones(p) || hasEnough(byZone, t.ownerDomains(p)))
}

// lackingCopies returns the publishers that would have fewer than the given number of complete replicas if the indexer went down. It
// considers only publishers for which the indexer has content, and compares the replicas by the rules that frontends use for lookups.
//
// Another owner may lag by up to tolerance advertisements, if it is expected to catch up while the indexer shuts down.
func (t *tally) lackingCopies(indexer peer.ID, copies int, tolerance uint64) (publishers []peer.ID) {
	if copies == 0 {
		return nil
	}
	return t.publishersOn(indexer, func(c placement) bool {
		has := c.on.Plain || (c.log != nil || len(c.Ranges)+len(c.spans) > 0) && !c.isEmpty(false)
		return has && !t.compareForRestart(c, copies, tolerance).Enough()
	})
}
