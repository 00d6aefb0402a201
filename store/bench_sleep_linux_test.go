package store

import (
	"time"

	"golang.org/x/sys/unix"
)

// sleep waits for d with a precision of about 60 µs. time.Sleep can be a millisecond late, which would count as latency of the store.
// Unlike time.Sleep, it blocks a thread and may return early.
func sleep(d time.Duration) {
	left := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&left, nil)
}
