package liveness

import (
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// CheckReachable is the health check that fails if fewer than half of the recently contacted publishers responded. It ignores inactive
// and removed publishers, whose silence is known to be their own fault. A new publisher is counted as reached. It also ignores publishers
// that were released without ever having responded, because anyone can announce them.
func (t *Tracker) CheckReachable(now time.Time) string {
	released := make(map[peer.ID]bool)
	for key := range t.failing.Range {
		id := key.(peer.ID)
		_, assigned := t.store.Assignment(id)
		released[id] = !assigned && len(t.store.PublisherAddrs(id)) == 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	since := now.Add(-t.cfg.contactWindow())
	failed, reached := 0, 0
	for id := range t.failing.Range {
		st := t.entries[id.(peer.ID)].st
		if st.Phase == store.PhaseActive && !st.Tried.Before(since) && !released[id.(peer.ID)] {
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
