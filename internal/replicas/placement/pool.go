// Package placement decides which members of a pool keep each publisher's log and segments, and what the pool can do without. It implements
// the pool's part of rules 4 to 6 in doc/engineers/segments.md.
//
// All of its functions are pure, and only compare the numbers in segment.Report. The package must not import anything that knows an
// advertisement, a height or a position.
//
//	plan.go     the next steps for a pool: owners and readers (owners.go), copies and drops (segments.go)
//	reading.go  what a reader needs to know about the other members
//	approve.go  what a member may delete
//	cover.go    whether lookups are complete without a member
package placement

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// Pool is what is known about a pool at one time. The reports may be outdated, and of different ages.
type Pool struct {
	// Members omits those that have been given up as lost. Ties are resolved in this order, so it should be stable.
	Members  []Member
	Replicas int
}

// Member is an indexer.
type Member struct {
	ID   peer.ID
	Zone string // if it is empty, the member is a zone of its own
	// Room is the number of further bytes that the member accepts, which is 0 while it is frozen.
	Room uint64
	// IsDown is true if the member does not respond. The planner relies on its last reports, so that a restart causes no copies.
	IsDown bool
	// IsDraining is true if everything is to move to other members.
	IsDraining bool
	// IsPaused is true if an operator has frozen the member. Other zones then take its place, whereas a zone that is full is waited for.
	IsPaused bool
	Reports  map[peer.ID]segment.Report // by publisher
}

// zone identifies a set of members that can fail together.
type zone struct {
	name   string
	member peer.ID
}

func (m *Member) zone() zone {
	if m.Zone == "" {
		return zone{member: m.ID}
	}
	return zone{name: m.Zone}
}

// accepts reports whether the member can take new content of the given size now.
func (m *Member) accepts(bytes uint64) bool {
	return !m.IsDown && !m.IsDraining && m.Room > 0 && m.Room >= bytes
}

// quorum is the number of members, and of distinct zones among them, that must keep a log or a segment.
type quorum struct{ members, zones int }

// quorum requires different zones as far as the pool has them.
func (p *Pool) quorum() quorum {
	zones := make(map[zone]bool)
	for i := range p.Members {
		if m := &p.Members[i]; !m.IsDraining && !m.IsPaused {
			zones[m.zone()] = true
		}
	}
	return quorum{members: p.Replicas, zones: min(p.Replicas, len(zones))}
}

// choose returns the first of the candidates that can be part of one quorum. It returns fewer than q.members if they are no quorum.
func (q quorum) choose(candidates []*Member) (chosen []*Member) {
	zones, repeats := make(map[zone]bool, q.members), 0
	for _, m := range candidates {
		if len(chosen) == q.members {
			break
		}
		if zones[m.zone()] {
			if repeats == q.members-q.zones {
				continue
			}
			repeats++
		}
		zones[m.zone()] = true
		chosen = append(chosen, m)
	}
	return chosen
}

// isMetBy reports whether some of the members are a quorum.
func (q quorum) isMetBy(members []*Member) bool { return len(q.choose(members)) == q.members }

// matching returns the members for which match is true.
func (p *Pool) matching(match func(*Member) bool) (members []*Member) {
	for i := range p.Members {
		if match(&p.Members[i]) {
			members = append(members, &p.Members[i])
		}
	}
	return members
}

// forgotten returns the time until which a publisher's segments are void, according to any member.
func (p *Pool) forgotten(publisher peer.ID) (until segment.Time) {
	for i := range p.Members {
		until = max(until, p.Members[i].Reports[publisher].Forgotten)
	}
	return until
}
