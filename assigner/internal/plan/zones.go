package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// This file keeps balancing from concentrating a publisher's owners in one zone. Package placement spreads the owners and the segments.

func (ix *Indexer) domain() placement.Domain { return placement.DomainOf(ix.ID, ix.Zone) }

// hasZones reports whether some indexer has a zone.
func (t *tally) hasZones() bool {
	return slices.ContainsFunc(t.indexers, func(e *entry) bool { return e.Zone != "" })
}

// staysSpread reports whether a move of publisher p between two indexers leaves its owners at least as well spread over the zones.
func (t *tally) staysSpread(p peer.ID, from, to *entry) bool {
	otherOwnersIn := func(d placement.Domain) int {
		return t.count(p, func(c keeper) bool { return c.on != from && c.on.domain() == d && t.owns(c) })
	}
	return otherOwnersIn(to.domain()) <= otherOwnersIn(from.domain())
}

// wouldLeave reports whether from is the owner that drops the log of publisher p once to has it. Within a zone, the quorum ensures that.
// Otherwise it is the most loaded owner, which may be within its bounds if limitZoneShares has changed them.
func (t *tally) wouldLeave(p peer.ID, from, to *entry) bool {
	if from.Zone == to.Zone {
		return true
	}
	return t.count(p, func(c keeper) bool { return t.owns(c) && from.betterThan(c.on) }) == 0
}

// limitZoneShares adjusts the weights of the indexers, so that no zone's target load is more than the zone can get. A publisher's owners
// are distributed evenly over the zones, which limits the share of a large zone. With two zones and two replicas, for example, each zone
// has half of the load, whatever its size.
func (t *tally) limitZoneShares(participants []*participant) {
	weights := make(map[placement.Domain]float64)
	var domains []placement.Domain
	var allWeights float64
	for _, s := range participants {
		if weights[s.domain()] == 0 {
			domains = append(domains, s.domain())
		}
		weights[s.domain()] += s.weight
		allWeights += s.weight
	}
	// load is the total load of the pool, and zoneLoad is the most of that load that one zone can get. For example, if a publisher has 3
	// owners and the pool has 2 zones, one zone gets at most 2 of the owners, and so 2/3 of that publisher's load.
	var load, zoneLoad float64
	for _, s := range participants {
		for _, o := range s.owned {
			owners := max(min(t.desiredReplicas(o.publisher), len(participants)), 1)
			perZone := (owners + len(domains) - 1) / len(domains)
			load += o.rate
			zoneLoad += o.rate * float64(perZone) / float64(owners)
		}
	}
	if load == 0 {
		return
	}
	slices.SortStableFunc(domains, func(a, b placement.Domain) int { return cmp.Compare(weights[b], weights[a]) })
	loadPerWeight := make(map[placement.Domain]float64, len(domains))
	for _, d := range domains {
		share := min(zoneLoad, load*weights[d]/allWeights)
		loadPerWeight[d] = share / weights[d]
		load -= share
		allWeights -= weights[d]
	}
	for _, s := range participants {
		s.weight *= loadPerWeight[s.domain()]
	}
}
