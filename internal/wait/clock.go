package wait

import "time"

// Rebase returns t as an offset from now, which is a result of time.Now.
//
// A time that was read from disk or from the network gains a monotonic reading, so later jumps of the
// wall clock do not move it. A time that this process took before a jump gets the wall reading that
// matches the current clock, so it can be stored or sent. The zero time stays zero.
func Rebase(t, now time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return now.Add(t.Sub(now))
}

// Past is Rebase for the time of an event that has happened. If t is after now, the clock was set back
// or belongs to another machine, and Past returns now. A period that starts at t then still ends.
func Past(t, now time.Time) time.Time {
	if t.After(now) {
		return now
	}
	return Rebase(t, now)
}
