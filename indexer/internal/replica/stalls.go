package replica

import (
	"slices"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// stalls remembers the recent periods in which commits waited unusually long for the disk. Frontends learn of an advertisement only
// once it is durable, so its age must not include such a period. The zero value is empty. It is safe for concurrent use.
type stalls struct {
	mu      sync.Mutex
	periods []period // oldest first
}

type period struct{ start, end time.Time }

// observe records for how long the oldest commit that is not durable has waited. Ages grow only while observe is called at least
// every holdings.WatchedFor, so a stall is assumed to last for that much longer.
func (s *stalls) observe(waited time.Duration, now time.Time) {
	if waited < holdings.SyncedWithin {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	// An advertisement gets its time shortly before its commit.
	stall := period{start: now.Add(-waited - time.Second), end: now.Add(holdings.WatchedFor)}
	s.periods = slices.DeleteFunc(s.periods, func(p period) bool { return now.Sub(p.end) > holdings.RelayedAfter })
	s.periods = append(s.periods, stall)
}

// durableBy returns the time from which the age of a commit counts. That is the time of the commit, unless it waited for a stalled disk.
func (s *stalls) durableBy(committed time.Time) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range slices.Backward(s.periods) {
		if !committed.Before(p.start) && committed.Before(p.end) {
			return p.end
		}
	}
	return committed
}
