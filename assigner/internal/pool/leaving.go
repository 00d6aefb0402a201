package pool

import "time"

// Leaving records the most publishers that this assigner has seen on a member since the member was frozen or began to
// drain. It is the baseline for showing the progress of the handoffs.
type Leaving struct {
	Since       time.Time // zero if the member is neither frozen nor draining
	Owned, Held int       // the number of publishers that it owned, and for which it had any role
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
