package pool

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// untilDiscovered returns how much longer steps at member n must be delayed, so that frontends can discover the members
// that the steps involve. A frontend that does not query a member yet would respond "not found" for that member's content.
//
// The steps also involve each responding member that has one of their publishers, because n may continue from that
// member's progress, and report it.
func (p *Pool) untilDiscovered(n *Member, steps []plan.Step, now time.Time) (delay time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, m := range p.members {
		left := p.discoveryLeft(m, now)
		hasPublisher := func(s plan.Step) bool { return m.up() && m.facts.Role(s.Publisher) != nil }
		if left > delay && (m == n || slices.ContainsFunc(steps, hasPublisher)) {
			delay = left
		}
	}
	return delay
}

// discoveryLeft returns for how long frontends may still be unaware of a member. The caller must hold mu.
func (p *Pool) discoveryLeft(n *Member, now time.Time) time.Duration {
	left := holdings.DiscoveryTime - now.Sub(n.since)
	if left <= 0 {
		return 0
	}
	// A member is new to frontends if it joined after this assigner's startup, which ends with the first plan. A standby
	// plans only when it takes over, so the age of the other members counts too.
	isMuchOlder := func(m *Member) bool { return n.since.Sub(m.since) > holdings.DiscoveryTime }
	if n.since.After(p.firstPlanned) || slices.ContainsFunc(p.members, isMuchOlder) {
		return left
	}
	// It is also new if the newest pool map does not list it, because it was then added while no assigner was running.
	isMapped := func(m admin.MappedMember) bool { return m.Admin == n.listed().Admin }
	if p.newestMap != nil && !slices.ContainsFunc(p.newestMap.Members, isMapped) {
		return left
	}
	return 0
}
