// Package slowtest marks the unit tests that are too slow for `make quick` and `make race`.
package slowtest

import (
	"testing"

	"github.com/signpost-index/signpost/internal/testutil/race"
)

// Mark skips a test or subtest with -short and under the race detector. `make unit` runs it.
func Mark(t testing.TB) {
	t.Helper()
	if testing.Short() || race.Enabled {
		t.Skip("slow tests run without -short and -race")
	}
}
