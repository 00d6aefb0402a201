package plan

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file keeps the owners of a chain in separate zones when space is short: once the chain has outgrown an indexer, or while a zone is
// full. Two owners in one zone would use up that zone's space twice as fast, and their content would later have to be copied to another
// zone. A handoff or an assignment therefore waits until there is room in a zone that has no owner yet.
//
// There are two exceptions, in which the new owner may share a zone:
//   - The publisher has no active owner, so waiting would stop its ingest.
//   - All indexers in the zones without an owner are lost or draining, so there is nothing to wait for.

// keepsZonesApart reports whether publisher p's replicas must wait for room in separate zones. That is the case if a zone is full, or if
// one of p's indexers has frozen for lack of space.
func (t *tally) keepsZonesApart(p peer.ID) bool {
	if !t.usesZones(p) || t.pinned[p] {
		return false
	}
	isOnFullIndexer := slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.on.Full })
	return t.fillsRanges(p) && (t.hasFullZone || isOnFullIndexer)
}

// isInFullZone reports whether indexer e has frozen for lack of space, and no other indexer in its zone stores new content. It returns
// false if e has no zone, or is lost or draining.
func (t *tally) isInFullZone(e *entry) bool {
	if !e.Full || e.Zone == "" || e.Lost || e.Draining {
		return false
	}
	return !slices.ContainsFunc(t.indexers, func(other *entry) bool { return other.domain == e.domain && other.isActive() })
}

// takenDomains returns the failure domains in which the next owner of publisher p should not be, because they have or will have the
// advertisements that the next owner would ingest. previous is the source of the handoff, or nil. The result is empty if excluding those
// domains would leave no indexer to choose from.
func (t *tally) takenDomains(p peer.ID, previous *entry) []holdings.Domain {
	if !t.keepsZonesApart(p) {
		return nil
	}
	var ingesting []holdings.Domain
	for _, e := range t.withOpenRange(p) {
		if e != previous {
			ingesting = append(ingesting, e.domain)
		}
	}
	storing := slices.Clone(ingesting)
	for _, e := range t.overlappingSuccessors(p, previous) {
		if previous == nil || e.domain != previous.domain {
			storing = append(storing, e.domain)
		}
	}
	switch {
	case t.hasIndexerOutside(storing):
		return storing
	case t.hasIndexerOutside(ingesting):
		return ingesting
	}
	return nil
}

// withOpenRange returns the indexers that have an open range of publisher p, and are neither lost nor draining. The result includes
// frozen owners whose range is still open.
func (t *tally) withOpenRange(p peer.ID) (indexers []*entry) {
	for _, c := range t.placements[p] {
		if last, ok := c.last(); ok && last.To == "" && c.countsAsReplica() {
			indexers = append(indexers, c.on)
		}
	}
	return indexers
}

// hasIndexerOutside reports whether some indexer that is neither lost nor draining is outside all of the given domains.
func (t *tally) hasIndexerOutside(domains []holdings.Domain) bool {
	return slices.ContainsFunc(t.indexers, func(e *entry) bool { return !e.Lost && !e.Draining && !slices.Contains(domains, e.domain) })
}

// zonesOf returns the sorted names of the domains that are zones.
func (t *tally) zonesOf(domains []holdings.Domain) (zones []string) {
	for _, e := range t.indexers {
		if e.Zone != "" && slices.Contains(domains, e.domain) {
			zones = append(zones, e.Zone)
		}
	}
	slices.Sort(zones)
	return slices.Compact(zones)
}

// allTakenZones returns the value of Decision.TakenZones.
func (t *tally) allTakenZones() (sets [][]string) {
	add := func(p peer.ID, previous *entry) {
		zones := t.zonesOf(t.takenDomains(p, previous))
		if i, known := slices.BinarySearchFunc(sets, zones, slices.Compare); !known && len(zones) > 0 {
			sets = slices.Insert(sets, i, zones)
		}
	}
	for p := range t.placements {
		if !t.keepsZonesApart(p) || t.denied[p] {
			continue
		}
		for _, e := range t.withOpenRange(p) {
			add(p, e)
		}
		s := t.shortageOf(p)
		for n := range max(s.missing, 0) {
			if n < len(s.sources) {
				add(p, s.sources[n].on)
			} else {
				add(p, nil)
			}
		}
	}
	return sets
}

// chooseApart is like choose, but returns nil instead of an indexer in the zone of another replica.
func (t *tally) chooseApart(p peer.ID, previous *entry) *entry {
	taken := t.takenDomains(p, previous)
	if len(taken) == 0 {
		return t.choose(p, previous)
	}
	elsewhere := slices.DeleteFunc(slices.Clone(t.indexers), func(e *entry) bool { return slices.Contains(taken, e.domain) })
	return t.among(elsewhere, p, previous)
}

// matchSourceApart is like matchSource, for a publisher whose replicas must stay in separate zones (see keepsZonesApart). It finds the
// best new owner for each source, and prefers a pair in which both are in the same zone, so that the replica stays in its zone. It
// chooses a new owner in the zone of another replica only if the publisher would otherwise have no owner.
func (t *tally) matchSourceApart(s *shortage, sources []placement) (best int, successor *entry) {
	for n, source := range sources {
		if n >= s.missing+t.v.Unread && source.Role != admin.RoleOwner {
			continue
		}
		e := t.chooseApart(s.publisher, source.on)
		if e != nil && e.domain == source.on.domain {
			return n, e
		}
		if e != nil && successor == nil {
			best, successor = n, e
		}
	}
	if successor == nil && s.owned == 0 && t.v.Unread == 0 {
		return 0, t.choose(s.publisher, sources[0].on)
	}
	return best, successor
}
