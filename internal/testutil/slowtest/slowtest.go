// Package slowtest separates the short forms of the unit tests from the long ones.
//
// `make unit` and `make race` run all tests with -short. `make unit-long` runs those that use this package again, without -short.
package slowtest

import (
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/race"
)

// Mark skips a test or subtest with -short and under the race detector. An expensive test of concurrent code should use Size instead, so
// that the race detector still sees it.
func Mark(t testing.TB) {
	t.Helper()
	if testing.Short() || race.Enabled {
		t.Skip("slow tests run without -short and -race")
	}
}

// Size returns the first size with -short, and the second one otherwise.
func Size[N ~int | ~int64 | ~uint16 | ~uint64](short, long N) N {
	if testing.Short() {
		return short
	}
	return long
}
