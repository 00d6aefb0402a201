package wait

import "time"

// Rebase expresses t as an offset from now, which must come from time.Now.
//
// A time that was read from disk or from the network gains a monotonic clock reading, so later jumps of the wall clock
// do not affect it. A time that this process recorded before a jump gets a wall clock reading that matches the current
// clock, so it can be stored or sent. The zero time is returned unchanged.
func Rebase(t, now time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return now.Add(t.Sub(now))
}

// Past is like [Rebase], for the time of an event that has already happened. If t is after now, the clock was set back
// or t comes from another machine, and Past returns now. This ensures that a timeout measured from t still expires.
func Past(t, now time.Time) time.Time {
	if t.After(now) {
		return now
	}
	return Rebase(t, now)
}
