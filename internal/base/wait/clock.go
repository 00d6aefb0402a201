package wait

import "time"

// Rebase recomputes the time t as an offset from the current time, which must come from time.Now. This has two uses.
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

// Past is like [Rebase], for the time of an event that has already happened. If t is in the future, the clock was set
// back or t comes from another machine. Past then returns the current time, so that a timeout measured from t still
// expires.
func Past(t, now time.Time) time.Time {
	if t.After(now) {
		return now
	}
	return Rebase(t, now)
}
