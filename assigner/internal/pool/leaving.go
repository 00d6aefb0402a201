package pool

import "time"

// Leaving records the highest publisher counts that this assigner has observed on a member since the member froze or
// started to drain. The progress of the handoffs is shown relative to these counts.
type Leaving struct {
	Since       time.Time // zero if the member is neither frozen nor draining
	Owned, Held int       // Owned counts the publishers that it owned; Held adds those with only older content
}

// noteLeaving updates each member's baseline for the progress of handoffs (see Leaving). The caller holds mu.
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
