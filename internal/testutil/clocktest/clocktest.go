// Package clocktest simulates a jump of the wall clock in tests, without changing the machine's clock.
package clocktest

import (
	"testing"
	"time"
	"unsafe"
)

// Jump simulates setting the wall clock forward by d. It returns the given time with its wall clock reading advanced by
// d and its monotonic reading unchanged. The time package cannot construct such a value, so Jump depends on the memory
// layout of time.Time. It fails the test if that layout changes.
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
