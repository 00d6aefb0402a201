package main

import (
	"slices"
	"testing"
	"time"
)

func TestPhaseEndsWhenOnlyPeriodicWorkRemains(t *testing.T) {
	const never = -1
	for _, c := range []struct {
		name      string
		perSecond []time.Duration // the CPU time used in each second, in milliseconds
		want      time.Duration
	}{
		{"quiet indexer", []time.Duration{900, 400, 20, 20}, 1320},
		{"pool that polls", append([]time.Duration{1900, 1000}, slices.Repeat([]time.Duration{150, 150, 300}, 10)...), 2900},
		{"long compaction", slices.Repeat([]time.Duration{950}, 60), never},
	} {
		readings := []cpuTimes{{0}}
		got := time.Duration(never)
		for n := 0; n < len(c.perSecond) && got == never; n++ {
			readings = append(readings, cpuTimes{readings[n].total() + c.perSecond[n]*time.Millisecond})
			if idle := idleSince(readings); idle != nil {
				got = idle.total() / time.Millisecond
			}
		}
		if got != c.want {
			t.Errorf("%s: the phase was charged %d ms, want %d", c.name, got, c.want)
		}
	}
}
