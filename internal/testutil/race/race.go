// Package race lets tests without concurrency opt out of the race detector, which would slow them down by minutes and
// could find nothing.
package race

import "testing"

// SkipSequential skips the test if the race detector is enabled. `make long` runs such tests without the detector.
func SkipSequential(t testing.TB) {
	t.Helper()
	if Enabled {
		t.Skip("this test has no concurrency for the race detector to check")
	}
}
