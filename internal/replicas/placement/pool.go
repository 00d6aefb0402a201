// Package placement decides which members of a pool keep each publisher's log and segments, and what the pool can do without. It implements
// the pool's part of rules 4 to 6 in doc/engineers/replication.md.
//
// All of its functions are pure, and only compare the numbers in segment.Report. The package must not import anything that knows an
// advertisement, a height or a position.
//
//	plan.go     the next steps for a pool: owners (owners.go), copies and drops (segments.go)
//	policy.go   what operators and the load contribute to a plan
//	elect.go    which owner reads a chain
//	reading.go  what a reader needs to know about the other members
//	approve.go  what a member may delete
//	cover.go    whether lookups are complete without a member, and how many replicas there are
package placement

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// Pool is what is known about a pool at one time. The reports may be outdated, and of different ages.
type Pool struct {
	// Members omits those that have been given up as lost. Ties are resolved in this order, so it should be stable.
	Members  []Member
	Replicas int
	// StaysPut is true if nothing is to move only for the sake of different zones.
	StaysPut bool
	// Policy may be nil. All members are then equal, and each publisher gets the number Replicas.
	Policy Policy
}

// Member is an indexer.
type Member struct {
	ID   peer.ID
	Zone string // if it is empty, the member is a zone of its own
	// Room is the number of further bytes that the member accepts, which is 0 while it is frozen.
	Room uint64
	// IsDown is true if the member does not respond. The planner relies on its last reports, so that a restart causes no copies.
	IsDown bool
	// IsSlow is set with IsDown if the member is probably only busy. It keeps its place for the segments that it has yet to report.
	IsSlow bool
	// IsDraining is true if everything is to move to other members.
	IsDraining bool
	// IsPaused is true if an operator has frozen the member. Other zones then take its place, whereas a zone that is full is waited for.
	IsPaused bool
	// IsStandby is true if the member is to get segments only when no other can take them.
	IsStandby bool
	// IsDamaged is true if the member may have lost postings. Its promises then justify no drop.
	IsDamaged bool
	// IsNew is true while frontends may be unaware of the member. No duplicate yields to its items until then.
	IsNew bool
	// Closed has the publishers whose log the member keeps, but for whose new content it has no room although it has room for others.
	Closed  map[peer.ID]bool
	Reports map[peer.ID]segment.Report // by publisher
}

// Domain identifies a set of members that can fail together.
type Domain struct {
	zone   string
	member peer.ID
}

// DomainOf returns the failure domain of a member. A member without a zone is a domain of its own.
func DomainOf(member peer.ID, zone string) Domain {
	if zone == "" {
		return Domain{member: member}
	}
	return Domain{zone: zone}
}

func (m *Member) domain() Domain { return DomainOf(m.ID, m.Zone) }

// accepts reports whether the member can take new content of the given size now.
func (m *Member) accepts(bytes uint64) bool {
	return !m.IsDown && !m.IsDraining && m.Room > 0 && m.Room >= bytes
}

// Quorum is the number of members, and of distinct zones among them, that must keep a log or a segment.
type Quorum struct{ Members, Zones int }

// Quorum returns the quorum for a publisher. It requires different zones as far as the pool has them. A standby's zone counts only if the
// other members that have room are too few.
func (p *Pool) Quorum(publisher peer.ID) Quorum {
	return quorumOf(p.matching(func(m *Member) bool { return !m.IsDraining }), p.policy(), publisher)
}

// quorumOf implements Pool.Quorum, given the members that are not draining.
func quorumOf(members []*Member, policy Policy, publisher peer.ID) Quorum {
	replicas, zones, withRoom := policy.Replicas(publisher), make(map[Domain]bool), 0
	addZones := func(ofStandbys bool) {
		for _, m := range members {
			if len(zones) == replicas {
				return
			}
			if m.IsStandby == ofStandbys && !m.IsPaused && policy.Allows(m.ID, publisher) {
				zones[m.domain()] = true
				withRoom += count(m.Room > 0)
			}
		}
	}
	addZones(false)
	if withRoom < replicas {
		addZones(true)
	}
	return Quorum{Members: replicas, Zones: len(zones)}
}

// choose returns the first of the candidates that can be part of one quorum. It returns fewer than q.Members if they are no quorum.
func (q Quorum) choose(candidates []*Member) (chosen []*Member) {
	repeats := 0
	for _, m := range candidates {
		if len(chosen) == q.Members {
			break
		}
		if slices.ContainsFunc(chosen, func(other *Member) bool { return other.domain() == m.domain() }) {
			if repeats >= q.Members-q.Zones {
				continue
			}
			repeats++
		}
		chosen = append(chosen, m)
	}
	return chosen
}

// isMetBy reports whether some of the members are a quorum.
func (q Quorum) isMetBy(members []*Member) bool { return len(q.choose(members)) == q.Members }

// matching returns the members for which match is true.
func (p *Pool) matching(match func(*Member) bool) (members []*Member) {
	for i := range p.Members {
		if match(&p.Members[i]) {
			members = append(members, &p.Members[i])
		}
	}
	return members
}
