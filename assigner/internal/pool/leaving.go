package pool

import "time"

// Leaving records how many publishers a member had when it froze or started to drain, as far as this assigner has
// observed. The counts are raised if the member later reports more. They are the totals against which the progress of
// the handoffs is shown.
type Leaving struct {
	Since       time.Time // zero if the member is neither frozen nor draining
	Owned, Held int       // Owned counts owned publishers; Held also counts those for which it keeps older content
}

// noteLeaving updates the Leaving record of each member. The caller holds mu.
func (p *Pool) noteLeaving(now time.Time) {
	requests := p.requests()
	for _, n := range p.members {
		f := n.facts
		if f == nil || !f.Frozen && !requests.Drained(f.ID) {
			n.leaving = Leaving{}
			continue
		}
		if n.leaving.Since.IsZero() {
			n.leaving.Since = now
		}
		n.leaving.Owned = max(n.leaving.Owned, f.Owned())
		n.leaving.Held = max(n.leaving.Held, len(f.Roles))
	}
}
