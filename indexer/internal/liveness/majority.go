package liveness

import (
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// updateMajority updates t.majorityReachableSince. Failed attempts add to a publisher's unresponsive time only while
// that field is set. The caller holds mu.
func (t *Tracker) updateMajority(now time.Time) {
	ok := t.majorityReachable(now)
	switch {
	case !ok && !t.majorityReachableSince.IsZero():
		t.log.Warn(
			"fewer than half of the contacted publishers were reachable; deactivation and removal of publishers are suspended until " +
				"more are reachable")
		t.majorityReachableSince = time.Time{}
	case ok && t.majorityReachableSince.IsZero():
		t.majorityReachableSince = now
	}
}

// majorityReachable equals isMajority(t.countRecent(now)), but stops counting once the result is certain. The caller holds mu.
func (t *Tracker) majorityReachable(now time.Time) bool {
	since := now.Add(-t.cfg.contactWindow())
	failed, reached := 0, 0
	for id := range t.failing.Range {
		if t.entries[id.(peer.ID)].failedSince(since) {
			failed++
		}
	}
	for _, e := range t.entries {
		if e.reachedSince(since) {
			reached++
		}
		if isMajority(failed+reached, reached) {
			return true
		}
	}
	return false
}

// countRecent counts the publishers that the indexer recently tried to reach, and how many of them responded to the
// last attempt. A new publisher is counted as reached. The caller holds mu.
func (t *Tracker) countRecent(now time.Time) (tried, reached int) {
	since := now.Add(-t.cfg.contactWindow())
	for _, e := range t.entries {
		if e.reachedSince(since) {
			reached++
			tried++
		} else if e.failedSince(since) {
			tried++
		}
	}
	return tried, reached
}

func (e *publisherEntry) reachedSince(t time.Time) bool {
	return e.st.Phase != store.PhaseRemoved && !Unanswered(e.st) && !e.st.Contact.Before(t)
}

func (e *publisherEntry) failedSince(t time.Time) bool {
	return e.st.Phase != store.PhaseRemoved && Unanswered(e.st) && !e.st.Tried.Before(t)
}

// CheckReachable is the health check that fails if fewer than half of the recently contacted publishers responded.
func (t *Tracker) CheckReachable(now time.Time) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.majorityReachable(now) {
		return ""
	}
	tried, reached := t.countRecent(now)
	if tried == 0 {
		return ""
	}
	return fmt.Sprintf("%d of %d responded to the last attempt", reached, tried)
}
