package main

import (
	"slices"
	"time"
)

// phase is one step of the rehearsal.
type phase struct {
	name string
	// machines are the numbers of the running machines. A machine that was in an earlier phase but is not in this one is destroyed.
	machines []int
	// finished reports whether the phase is over, given the metrics of the machine with the primary assigner, and the phase's samples.
	finished func(pool metrics, samples []sample) bool
}

const (
	phaseSync    = "sync"
	phaseRest    = "rest"
	phaseJoin    = "second"
	phaseRebuild = "rebuild"
)

var phases = []phase{
	{phaseSync, []int{1}, func(pool metrics, _ []sample) bool { return hasFinishedSync(pool) }},
	{"compact", []int{1}, hasStoppedWriting},
	{phaseRest, []int{1}, lasts(time.Minute)},
	{phaseJoin, []int{1, 2}, isReplicatedOn(2)},
	{"third", []int{1, 2, 3}, func(pool metrics, samples []sample) bool {
		return isReplicatedOn(3)(pool, samples) && lasts(time.Minute)(pool, samples)
	}},
	{"grace", []int{2, 3}, func(pool metrics, _ []sample) bool { return pool.sum("signpost_assigner_indexers", `"lost"`) > 0 }},
	{phaseRebuild, []int{2, 3}, isReplicatedOn(2)},
	{"end", []int{2, 3}, lasts(time.Minute)},
}

func phaseNames() (names []string) {
	for _, p := range phases {
		names = append(names, p.name)
	}
	return names
}

// hasFinishedSync reports whether the pool has caught up with the followed index.
func hasFinishedSync(pool metrics) bool {
	return pool.sum("signpost_follow_initial_sync_ratio") == 1 && pool.sum("signpost_follow_publishers", `"caught_up"`) > 0
}

func lasts(d time.Duration) func(metrics, []sample) bool {
	return func(_ metrics, samples []sample) bool { return len(samples) >= int(d/sampleEvery) }
}

// hasStoppedWriting reports whether the last samples show no compaction. Live advertisements write far less than the limit.
func hasStoppedWriting(_ metrics, samples []sample) bool {
	const (
		quietSamples = 4
		limit        = 10 << 20
	)
	return len(samples) >= quietSamples &&
		!slices.ContainsFunc(samples[len(samples)-quietSamples:], func(s sample) bool { return s.Written > limit })
}

func isReplicatedOn(machines float64) func(metrics, []sample) bool {
	return func(pool metrics, _ []sample) bool {
		return pool.sum("signpost_assigner_indexers", `"active"`) == machines && pool.sum("signpost_assigner_survives_indexer_loss") == 1
	}
}
