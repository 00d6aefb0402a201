package e2e

import (
	"testing"
)

// TestAnotherBranchIsNoCopy: a publisher leaves a branch while the only indexer with its content is away.
// Another indexer then has a whole chain that is as high, and lookups must not say "not found".
func TestAnotherBranchIsNoCopy(t *testing.T) {
	t.Parallel()
	for name, steps := range map[string]string{
		"lost and removed": "bind p1 i1; publish p1 30; settle; wait 3; lose i1; free p1; fork p1; wait 5; settle; remove i1; wait 7",
		"restarted":        "copies p1 2; publish p1 30; settle; wait 3; kill i2; publish p1 30; wait 2; stop i1; rewind p1 1; start i2; wait 6",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			parseHistory(steps).mustHold(t, "")
		})
	}
}
