package main

import (
	"context"
	"fmt"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/rig"
)

const (
	// Daemons are idle if they use less than idleCPU in one second.
	idleCPU = 100 * time.Millisecond
	// The periodic work of a pool can exceed idleCPU for ever. Daemons therefore also count as idle if they use about the same
	// CPU time in two consecutive periods of steadySeconds, and less than steadyCPU per second. A compaction uses more.
	steadySeconds = 6
	steadyCPU     = 500 * time.Millisecond
)

// awaitIdle waits until the daemons have finished their background work, such as compactions. It returns the CPU time
// that they had used by then.
func (s *system) awaitIdle(ctx context.Context) (cpuTimes, error) {
	var readings []cpuTimes
	for start := time.Now(); time.Since(start) < rig.Patience; {
		reading, err := s.cpuSince(nil)
		if err != nil {
			return nil, err
		}
		readings = append(readings, reading)
		if idle := idleSince(readings); idle != nil {
			return idle, nil
		}
		if err := rig.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
	}
	return nil, fmt.Errorf("waited %v for the daemons to become idle", rig.Patience)
}

// idleSince returns the reading at which the daemons became idle, or nil if they are still busy. The readings are one
// second apart.
func idleSince(readings []cpuTimes) cpuTimes {
	last := len(readings) - 1
	used := func(from, seconds int) time.Duration { return readings[from+seconds].total() - readings[from].total() }
	if last >= 1 && used(last-1, 1) < idleCPU {
		return readings[last]
	}
	first := last - 2*steadySeconds
	if first < 0 {
		return nil
	}
	earlier := used(first, steadySeconds)
	later := used(first+steadySeconds, steadySeconds)
	if max(earlier, later) < steadySeconds*steadyCPU && (earlier-later).Abs() < earlier/4 {
		return readings[first]
	}
	return nil
}
