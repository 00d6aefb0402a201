package wait

import "time"

// Spreader spreads the starts of many small jobs over time. Go has no priorities, so a lookup would otherwise wait behind hundreds of
// runnable goroutines. The zero value is ready for use. It is not safe for concurrent use.
type Spreader struct {
	next time.Time
}

const (
	// spreadBurst is the number of jobs that may start immediately.
	spreadBurst = 32
	// Jobs start spreadInterval apart, unless all of them would then take longer than spreadPeriod.
	spreadInterval = 8 * time.Millisecond
	spreadPeriod   = 8 * time.Second
)

// Delay returns how long the next job must wait. jobs is the number of jobs that may want to start.
func (s *Spreader) Delay(jobs int) time.Duration {
	now := time.Now()
	if earliest := now.Add(-spreadBurst * spreadInterval); s.next.Before(earliest) {
		s.next = earliest
	}
	s.next = s.next.Add(min(spreadInterval, spreadPeriod/time.Duration(max(jobs, 1))))
	return max(s.next.Sub(now), 0)
}
