package liveness

import (
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// CheckReachable is the health check that fails if fewer than half of the recently contacted publishers responded. It ignores inactive
// and removed publishers, whose silence is known to be their own fault. A new publisher is counted as reached.
func (t *Tracker) CheckReachable(now time.Time) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	since := now.Add(-t.cfg.contactWindow())
	failed, reached := 0, 0
	for id := range t.failing.Range {
		if st := t.entries[id.(peer.ID)].st; st.Phase == store.PhaseActive && !st.Tried.Before(since) {
			failed++
		}
	}
	for _, e := range t.entries {
		if reached >= failed {
			break
		}
		if e.responds() && !e.st.Contact.Before(since) {
			reached++
		}
	}
	if reached >= failed {
		return ""
	}
	return fmt.Sprintf("%d of %d responded to the last attempt", reached, reached+failed)
}
