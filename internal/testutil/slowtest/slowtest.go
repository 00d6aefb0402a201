// Package slowtest keeps slow tests out of `make quick`. It is for tests only.
//
// Both `make quick` and `make race` run the tests with -short. A test that skips itself if testing.Short reports true is
// therefore never checked by the race detector. A test that calls Mark is.
package slowtest

import (
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/race"
)

// Skipped reports whether this run skips slow tests, which it does with -short unless the race detector is enabled.
func Skipped() bool {
	return testing.Short() && !race.Enabled
}

// Mark marks a test or subtest as slow, and skips it if Skipped reports true.
func Mark(t testing.TB) {
	t.Helper()
	if Skipped() {
		t.Skip("this test is too slow for -short without the race detector")
	}
}
