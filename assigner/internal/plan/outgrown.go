package plan

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// This file keeps the replicas of a chain in separate zones once it has outgrown an indexer. A replica that continued in the zone of
// another would use up that zone's space twice as fast, and separating them later would store the same ranges a third time. It therefore
// waits for room in another zone, while the other replica ingests. It does not wait for a zone that is lost.

// SetFrozenBy records why an indexer has frozen. Its room does not show that, because a compaction can free much of it afterwards.
// It is a function and not a field, because Indexer is part of the exported API.
func SetFrozenBy(ix *Indexer, cause admin.FrozenBy) {
	ix.full = ix.Frozen && judge.IsOutOfSpace(cause)
}

// keepsZonesApart reports whether the rule applies to publisher p.
func (t *tally) keepsZonesApart(p peer.ID) bool {
	return t.usesZones(p) && t.fillsRanges(p) && !t.pinned[p] &&
		slices.ContainsFunc(t.placements[p], func(c placement) bool { return c.on.full })
}

// takenDomains returns the domains in which one replica of publisher p must not store more content. member is an indexer of that replica,
// or nil for a new one. The result is empty if the replica has no other choice.
func (t *tally) takenDomains(p peer.ID, member *entry) (taken []holdings.Domain) {
	if !t.keepsZonesApart(p) {
		return nil
	}
	cs := t.placements[p]
	for _, l := range t.lineages(cs) {
		if l.has(member) {
			continue
		}
		lenders := predecessors(l.owner, cs) // the owner may not have reached their spans yet
		for _, c := range cs {
			belongs := l.has(c.on) || lenders[c.on] && len(c.spans) > 0 && c.countsAsReplica()
			if belongs && !slices.Contains(taken, c.on.domain) {
				taken = append(taken, c.on.domain)
			}
		}
	}
	isElsewhere := func(e *entry) bool { return !e.Lost && !e.Draining && !slices.Contains(taken, e.domain) }
	if !slices.ContainsFunc(t.indexers, isElsewhere) {
		return nil
	}
	return taken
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
	add := func(p peer.ID, member *entry) {
		zones := t.zonesOf(t.takenDomains(p, member))
		if i, known := slices.BinarySearchFunc(sets, zones, slices.Compare); !known && len(zones) > 0 {
			sets = slices.Insert(sets, i, zones)
		}
	}
	for p, cs := range t.placements {
		if !t.keepsZonesApart(p) || t.denied[p] {
			continue
		}
		all := t.lineages(cs)
		for _, l := range all {
			add(p, l.owner.on)
		}
		if len(all) < t.desiredReplicas(p) {
			add(p, nil)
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

// matchSourceApart is like matchSource. It prefers a replica that can stay in its zone, and mixes zones only to keep ingest going.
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
