package main

import (
	"strings"
	"testing"
)

func TestRatiosAreMediansOfTheRatiosWithinEachRun(t *testing.T) {
	var results table
	for _, run := range [][3]float64{{1000, 4000, 500}, {2000, 3000, 800}, {3000, 9000, 2000}} {
		for n, system := range []string{"indexer", "reference", "floor"} {
			results.column(system).set(steadyCPUPerAd, run[n])
		}
	}
	for _, want := range []string{"| 2000 (3.0×) | 4000 | 800 (4.5×) |", "| the same, relative to the floor | 2 | 4.5 | 1 |"} {
		if got := results.String(); !strings.Contains(got, want) {
			t.Errorf("got the table\n%s\nwant it to contain %q", got, want)
		}
	}
}
