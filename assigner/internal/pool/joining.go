package pool

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/api/admin"
)

// discoveryTime is the time that frontends need to discover a new member. Frontends poll the assigners every second,
// and read their pool file every 2 seconds. The remaining time is a margin for slow responses.
const discoveryTime = 4 * time.Second

// untilDiscovered returns how much longer the steps for a new member must be delayed, so that frontends can discover
// the member. A frontend that does not query the member yet would respond "not found" for content that the member
// indexes.
func (p *Pool) untilDiscovered(n *Member, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.discoveryLeft(n, now)
}

// discoveryLeft returns for how long frontends may still be unaware of a member. The caller must hold mu.
func (p *Pool) discoveryLeft(n *Member, now time.Time) time.Duration {
	left := discoveryTime - now.Sub(n.since)
	if left <= 0 {
		return 0
	}
	// A member is new to frontends if it joined after this assigner's startup, which ends with the first plan. A standby
	// plans only when it takes over, so the age of the other members counts too.
	isMuchOlder := func(m *Member) bool { return n.since.Sub(m.since) > discoveryTime }
	if n.since.After(p.firstPlanned) || slices.ContainsFunc(p.members, isMuchOlder) {
		return left
	}
	// It is also new if the newest pool map does not list it, because it was then added while no assigner was running.
	isMapped := func(m admin.MappedMember) bool { return m.Admin == n.Admin }
	if p.newestMap != nil && !slices.ContainsFunc(p.newestMap.Members, isMapped) {
		return left
	}
	return 0
}
