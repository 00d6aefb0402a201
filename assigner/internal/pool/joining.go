package pool

import (
	"cmp"
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// This file has what the Registry assumes about members that have just joined, or have not responded yet.

// notePlanned records that a plan is being made. The caller holds mu.
func (reg *Registry) notePlanned(now time.Time) {
	if reg.firstPlanned.IsZero() {
		reg.firstPlanned = now
	}
}

// discoveryLeft returns for how long frontends may still be unaware of a member. The caller must hold mu.
func (reg *Registry) discoveryLeft(n *Member, now time.Time) time.Duration {
	left := holdings.DiscoveryTime - now.Sub(n.since)
	if left <= 0 {
		return 0
	}
	// A member is new to frontends if it joined after this assigner's startup, which ends with the first plan. A standby
	// plans only when it takes over, so the age of the other members counts too.
	isMuchOlder := func(m *Member) bool { return n.since.Sub(m.since) > holdings.DiscoveryTime }
	if n.since.After(reg.firstPlanned) || slices.ContainsFunc(reg.members, isMuchOlder) {
		return left
	}
	// It is also new if the newest pool map does not list it, because it was then added while no assigner was running.
	isMapped := func(m admin.MappedMember) bool { return m.Admin == n.listed().Admin }
	if reg.newestMap != nil && !slices.ContainsFunc(reg.newestMap.Members, isMapped) {
		return left
	}
	return 0
}

// setMap makes m the newest pool map, and applies it to the members. The caller holds mu.
func (reg *Registry) setMap(m *admin.PoolMap) {
	reg.newestMap = m
	for _, n := range reg.members {
		reg.applyMap(n)
	}
}

// applyMap fills in the state of member n from the pool map, if n has never been polled. The caller holds mu.
func (reg *Registry) applyMap(n *Member) {
	if reg.newestMap == nil || n.facts != nil && !n.fromMap {
		return
	}
	for _, m := range reg.newestMap.Members {
		if m.Admin != n.Admin || m.ID == "" || cmp.Or(reg.byID(m.ID), n) != n {
			// Skip entries for other members, entries without an ID, and IDs that another member already has.
			continue
		}
		n.facts, n.fromMap, n.movedID = FactsOf(m), true, ""
		reg.cfg.Logger.Info("indexer has not responded yet; using its saved publisher assignments from the pool map",
			"indexer", m.ID, "url", m.Admin, "publishers", len(m.Publishers), "of", reg.newestMap.Time)
	}
}

// forgetMapped deletes the entry of a departed member from the pool map that was last read, if a poll has superseded it. That map can
// be as old as this assigner. It would otherwise describe the next indexer at the same address, and so bring back the departed one as
// lost. The caller holds mu.
func (reg *Registry) forgetMapped(n *Member) {
	if reg.newestMap == nil || n.facts == nil || n.fromMap {
		return
	}
	m := *reg.newestMap
	m.Members = slices.DeleteFunc(slices.Clone(m.Members), func(mapped admin.MappedMember) bool { return mapped.Admin == n.Admin })
	reg.newestMap = &m
}

// assumedRestartingUntil handles a member n that has never been polled successfully. In Kubernetes, a restarted indexer
// returns at a different address, and so looks like a new member. While a known indexer is in a planned restart, the
// pool therefore assumes that n is that indexer. The result is the time at which this assumption ends, or zero if it
// does not apply.
//
// The assumption is safe only if n cannot have any content of its own. That is certain if n is not in the newest pool
// map, or if n joined after this assigner started, unless n stands for a machine that is being restored. The caller holds mu.
func (reg *Registry) assumedRestartingUntil(n *Member, now time.Time) (until time.Time) {
	if n.facts != nil || n.mapRead.oldUnread && reg.newestMap == nil || lost.IsUnrestored(n.Admin) {
		return until
	}
	held := func(t time.Time) {
		if t.After(now) && t.After(until) {
			until = t
		}
	}
	for _, other := range reg.members {
		if other.facts != nil && !other.up() {
			held(other.facts.HeldUntil)
			held(other.facts.awayUntil)
		}
	}
	for i := 0; reg.newestMap != nil && i < len(reg.newestMap.Members); i++ {
		if m := &reg.newestMap.Members[i]; reg.byID(m.ID) == nil {
			held(m.HeldUntil)
			held(m.AwayUntil)
		}
	}
	return until
}
