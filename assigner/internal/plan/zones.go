package plan

import (
	"cmp"
	"iter"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file has the rules that keep a publisher's replicas in different zones. spread.go repairs the publishers that break them.
//
// A publisher is spread if both of these are true:
//
//   - Its owners are distributed over the zones as evenly as the available indexers and its pins allow.
//   - Each advertisement is in as many zones as the owners are.
//
// Different advertisements may be in different sets of zones. When a publisher is handed off to another zone, its older content can
// therefore usually stay where it is.
//
// An indexer without a zone is a failure domain of its own. No rule applies unless some indexer has a zone, and the publisher
// has at least two replicas.

// maxFailedDomains limits the number of simultaneous failures that the planner considers, because it checks every combination.
const maxFailedDomains = 3

// usesZones reports whether zones affect the placement of publisher p.
func (t *tally) usesZones(p peer.ID) bool { return t.zoned && t.desiredReplicas(p) > 1 }

// ownersIn counts the active owners of publisher p in a domain. It omits one indexer, which may be nil.
func (t *tally) ownersIn(d holdings.Domain, p peer.ID, omit *entry) (n int) {
	for _, c := range t.placements[p] {
		if c.on.domain == d && c.on != omit && t.owns(c) {
			n++
		}
	}
	return n
}

// ownerDomains counts the domains in which publisher p has an active owner, up to the desired number of replicas.
func (t *tally) ownerDomains(p peer.ID) int {
	return min(countDomains(t.placements[p], t.owns), t.desiredReplicas(p))
}

// countDomains counts the domains of the placements that satisfy the predicate.
func countDomains(cs []placement, counts func(placement) bool) (n int) {
	for i, c := range cs {
		counted := func(earlier placement) bool { return earlier.on.domain == c.on.domain && counts(earlier) }
		if counts(c) && !slices.ContainsFunc(cs[:i], counted) {
			n++
		}
	}
	return n
}

// zoneRank rates the domain of a possible new owner. Lower values are better.
type zoneRank struct {
	owners int // the publisher's other owners in the domain
	// shared is 1 if the domain has content of the publisher, and is not the previous owner's domain. Such a domain may already have some
	// of the advertisements that the new owner would ingest.
	shared int
	// overlaps is true if the indexer may already have some of the content that it would ingest as the new owner. Unlike the other
	// fields, it is also set if the pool has no zones.
	overlaps bool
}

func (r zoneRank) less(o zoneRank) bool {
	return cmp.Or(cmp.Compare(r.owners, o.owners), falseFirst(r.overlaps, o.overlaps), cmp.Compare(r.shared, o.shared)) < 0
}

// rankOf rates indexer e as a new owner of publisher p. previous is the source of the handoff, or nil.
func (t *tally) rankOf(e *entry, p peer.ID, previous *entry) (r zoneRank) {
	r.overlaps = t.overlapsSuccessor(e, p, previous)
	if !t.usesZones(p) {
		return r
	}
	r.owners = t.ownersIn(e.domain, p, previous)
	hasContent := func(c placement) bool { return c.on.domain == e.domain && c.countsAsReplica() }
	if (previous == nil || previous.domain != e.domain) && slices.ContainsFunc(t.placements[p], hasContent) {
		r.shared = 1
	}
	return r
}

// replicasOutside counts the complete replicas of publisher p that would remain if the failed domains were lost, up to the limit.
//
// The parameter stopping, which may be nil, lets the caller evaluate a handoff in advance. It is an owner that would hand p off to an
// indexer in a failed domain. Its open range does not count, because the new ads would go to that indexer.
func (t *tally) replicasOutside(failed []holdings.Domain, p peer.ID, stopping *entry, limit int) int {
	cs := t.placements[p]
	parts := partsOf(cs, byIndexer)
	for i, c := range cs {
		hasWholeChain := c.on.Plain && c.Continued == ""
		willHaveWholeChain := c.Filling && t.owns(c)
		if hasWholeChain || willHaveWholeChain {
			parts[i].Ranges, parts[i].Borrowed = []admin.Range{{}}, nil
		}
		parts[i].Empty = c.on == stopping
		if slices.Contains(failed, c.on.domain) {
			parts[i] = parts[i].OrderOnly()
		}
	}
	return holdings.Copies(parts, admin.Range{}, 0, limit)
}

// survivesLoss reports whether publisher p keeps a complete replica after the loss of any n of the domains.
func (t *tally) survivesLoss(p peer.ID, domains []holdings.Domain, n int) bool {
	for failed := range combinations(domains, n) {
		if t.replicasOutside(failed, p, nil, 1) == 0 {
			return false
		}
	}
	return true
}

// combinations yields each subset of the domains that has n elements.
func combinations(domains []holdings.Domain, n int) iter.Seq[[]holdings.Domain] {
	return func(yield func([]holdings.Domain) bool) {
		if n == 0 {
			yield(nil)
			return
		}
		for i, d := range domains {
			for rest := range combinations(domains[i+1:], n-1) {
				if !yield(append(rest, d)) {
					return
				}
			}
		}
	}
}

// otherDomains returns the failure domains that have an owner or holder of c's publisher, except the domain of c's own indexer.
func (t *tally) otherDomains(c placement) (domains []holdings.Domain) {
	for _, other := range t.placements[c.Publisher] {
		if d := other.on.domain; d != c.on.domain && !slices.Contains(domains, d) {
			domains = append(domains, d)
		}
	}
	return domains
}

// staysSpread reports whether a handoff of publisher p between the given indexers leaves p's replicas at least as well spread over the
// failure domains as they are now. Even without zones, it returns false if the new owner has copied ranges of p, and might ingest content
// that it already has.
func (t *tally) staysSpread(p peer.ID, from, to *entry) bool {
	hasFilled := slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.on == to && c.filled })
	switch {
	case hasFilled && t.overlapsSuccessor(to, p, from):
		return false
	case !t.usesZones(p):
		return true
	case t.moved[p]:
		// This plan already has a step that balances or spreads p. The model is not updated for the handoffs that balance load, so the
		// effect of a second handoff cannot be checked.
		return false
	case from.domain == to.domain:
		return true
	case t.ownersIn(to.domain, p, from) > t.ownersIn(from.domain, p, from):
		return false
	}
	wanted := t.ownerDomains(p) - 1
	return t.replicasOutside([]holdings.Domain{to.domain}, p, from, wanted) == wanted
}

// compareAcrossZones determines whether c's content would survive the loss of other failure domains if c's indexer deleted it.
// If n replicas are wanted, the other indexers must meet two conditions:
//   - After the loss of any one domain, they still have n replicas of the content.
//   - After the loss of any n domains (but at most maxFailedDomains), they still have one replica.
func (t *tally) compareAcrossZones(c placement, others []holdings.Replica, wanted int) (result holdings.Result) {
	cs := t.placements[c.Publisher]
	if !t.usesZones(c.Publisher) || wanted < 1 || slices.ContainsFunc(cs, func(d placement) bool { return d.on.Plain }) {
		return result
	}
	needed := c.replica()
	compareWithout := func(failed []holdings.Domain, wanted int) holdings.Result {
		remaining := holdings.Without(others, func(r holdings.Replica) bool {
			return slices.Contains(failed, holdings.DomainOf(r.End.Indexer, r.Zone))
		})
		return holdings.Compare(remaining, needed, holdings.AllContent, wanted)
	}
	domains := t.otherDomains(c)
	for failed := range combinations(domains, 1) {
		if result = compareWithout(failed, wanted); !result.Enough() {
			return result
		}
	}
	if wanted == 1 {
		return result
	}
	for failed := range combinations(domains, min(wanted, maxFailedDomains)) {
		if left := compareWithout(failed, 1); !left.Enough() {
			return left
		}
	}
	return result
}

// limitZoneShares adjusts the weights of the indexers, so that no zone's target load is more than the zone can get. A publisher's owners
// are distributed evenly over the zones, which limits the share of a large zone. With two zones and two replicas, for example, each zone
// has half of the load, whatever its size.
func (t *tally) limitZoneShares(participants []*participant) {
	weights := make(map[holdings.Domain]float64)
	var domains []holdings.Domain
	var allWeights float64
	for _, s := range participants {
		if weights[s.domain] == 0 {
			domains = append(domains, s.domain)
		}
		weights[s.domain] += s.weight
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
	slices.SortStableFunc(domains, func(a, b holdings.Domain) int { return cmp.Compare(weights[b], weights[a]) })
	loadPerWeight := make(map[holdings.Domain]float64, len(domains))
	for _, d := range domains {
		share := min(zoneLoad, load*weights[d]/allWeights)
		loadPerWeight[d] = share / weights[d]
		load -= share
		allWeights -= weights[d]
	}
	for _, s := range participants {
		s.weight *= loadPerWeight[s.domain]
	}
}
