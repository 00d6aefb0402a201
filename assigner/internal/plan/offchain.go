package plan

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file plans the replication of off-chain content: imports, and abandoned branches of a chain. The publisher does
// not serve such content, so indexers can get it only from each other. It consists of parts, which are compared by name.

// lacksOffChainReplicas reports whether an owner of publisher p has to copy off-chain content.
func (t *tally) lacksOffChainReplicas(p peer.ID) bool { return t.offChainTarget(p) != nil }

// backfillOffChain appends a Backfill step if some off-chain content has too few replicas. The step makes an owner copy
// that content. Owners copy one at a time, so that each also passes on what the others have copied.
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

// offChainTarget returns an owner of publisher p that lacks an off-chain part with too few replicas, or nil. It prefers a
// zone without that part.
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

// findOffChainTarget returns an owner of publisher p that lacks an off-chain part and needs it, or nil. It prefers an owner with
// the complete chain, because any other owner first backfills all older content.
func (t *tally) findOffChainTarget(p peer.ID, needs func(source placement, name string, target placement) bool) (target *placement) {
	cs := t.placements[p]
	for _, source := range cs {
		if !source.OffChain || !source.on.Reachable || source.on.Lost {
			continue
		}
		names := source.OffChainParts
		if len(names) == 0 {
			names = []string{""}
		}
		for _, name := range names {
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
//
// One replica is enough while an indexer hides the publisher's content. A copy would omit content that the policy blocks,
// and would bring back the content of an inactive publisher that some indexers have already deleted.
func (t *tally) needsAnotherReplica(source placement, name string) bool {
	replicas, desired := 0, t.desiredReplicas(source.Publisher)
	if isHidden(t.placements[source.Publisher]) {
		desired = 1
	}
	for _, c := range t.placements[source.Publisher] {
		if c.countsAsReplica() && c.hasOffChainPart(source, name) {
			replicas++
		}
	}
	return replicas < desired
}

// keepsOffChainReplicas reports whether each off-chain part of c has the desired replicas without c and the indexers that are gone.
func (t *tally) keepsOffChainReplicas(c placement, gone map[peer.ID]bool) bool {
	for _, name := range c.OffChainParts {
		replicas := 0
		for _, other := range t.placements[c.Publisher] {
			if other.on != c.on && !gone[other.on.ID] && other.countsAsReplica() && other.hasOffChainPart(c, name) {
				replicas++
			}
		}
		if replicas < t.desiredReplicas(c.Publisher) {
			return false
		}
	}
	return true
}

func isHidden(cs []placement) bool {
	return slices.ContainsFunc(cs, func(c placement) bool { return c.Hidden })
}

// hasOffChainPartIn reports whether an indexer in domain d is known to have the named off-chain part of source, and will keep it.
func (t *tally) hasOffChainPartIn(d holdings.Domain, source placement, name string) bool {
	return slices.ContainsFunc(t.placements[source.Publisher], func(c placement) bool {
		return c.on.domain == d && c.countsAsReplica() && c.hasOffChainPart(source, name)
	})
}

// hasOffChainPart reports whether c's indexer is known to have the named off-chain part of source. Only the source is
// known to have a part without a name.
func (c placement) hasOffChainPart(source placement, name string) bool {
	return c.on == source.on || name != "" && c.reported != nil && slices.Contains(c.reported.OffChainParts, name)
}
