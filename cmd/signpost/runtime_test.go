package main

import "testing"

func TestGarbageDependsOnTheScannedMemoryAndTheLoad(t *testing.T) {
	const mib = 1 << 20
	for name, tc := range map[string]struct {
		live, scanned uint64
		rate          float64
		want          int
	}{
		"before the first collection": {0, 0, 0, maxGCPercent},
		"mostly buffers":              {160 * mib, 16 * mib, 100 * mib, 50},
		"only pointers":               {160 * mib, 160 * mib, 100 * mib, 320},
		"moderate load":               {160 * mib, 160 * mib, 4 * mib, 50},
		"after the load":              {40 * mib, 24 * mib, mib, 80},
		"a huge page index":           {8000 * mib, 16 * mib, 100 * mib, minGCPercent},
	} {
		if got := gcPercentFor(tc.live, tc.scanned, tc.rate); got != tc.want {
			t.Errorf("%s: got GOGC=%d, want %d", name, got, tc.want)
		}
	}
}
