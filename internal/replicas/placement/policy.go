package placement

import "github.com/libp2p/go-libp2p/core/peer"

// Policy is what operators and the load contribute to a plan. No Policy can make a plan unsafe.
type Policy interface {
	// Replicas returns the number of a publisher's replicas, which is at least 1.
	Replicas(publisher peer.ID) int
	// Allows reports whether a member may be an owner of a publisher. A member that may not keeps its items, but gets no others.
	Allows(member, publisher peer.ID) bool
	// Accepts reports whether a member can get the log or further items of a publisher now.
	Accepts(member, publisher peer.ID) bool
	// Compare returns a negative number if the member a is a better owner of a publisher than b. Either both have its log, or neither.
	Compare(publisher, a, b peer.ID) int
	// Assign is called when a plan makes a member an owner.
	Assign(member, publisher peer.ID)
}

// evenPolicy gives all members the same number of logs.
type evenPolicy struct {
	replicas int
	owned    map[peer.ID]int
}

func (p evenPolicy) Replicas(peer.ID) int        { return p.replicas }
func (p evenPolicy) Allows(_, _ peer.ID) bool    { return true }
func (p evenPolicy) Accepts(_, _ peer.ID) bool   { return true }
func (p evenPolicy) Compare(_, a, b peer.ID) int { return p.owned[a] - p.owned[b] }
func (p evenPolicy) Assign(member, _ peer.ID)    { p.owned[member]++ }

func (p *Pool) policy() Policy {
	if p.Policy != nil {
		return p.Policy
	}
	return evenPolicy{replicas: p.Replicas}
}
