// Package clocktest simulates a jump of the wall clock in tests, without changing the machine's clock.
package clocktest

import (
	"testing"
	"time"
	"unsafe"
)

// Jump returns what time.Now would have returned instead of now if the wall clock had been set forward
// by d: the wall reading differs by d, and the monotonic reading is the same. The time package cannot
// construct such a value, so Jump depends on the layout of time.Time, and fails the test if that changes.
func Jump(t testing.TB, now time.Time, d time.Duration) time.Time {
	t.Helper()
	type layout struct {
		wall      uint64
		monotonic int64
	}
	jumped := now.Add(d)
	(*layout)(unsafe.Pointer(&jumped)).monotonic -= int64(d)
	if jumped.Sub(now) != 0 || jumped.Round(0).Sub(now) != d {
		t.Fatalf("cannot simulate a jump by %v from %v: got %v", d, now, jumped)
	}
	return jumped
}
