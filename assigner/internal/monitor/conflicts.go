package monitor

import (
	"fmt"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/conflict"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// This file has the texts of the condition health.ReplicaBehind. It reports the owners that do not catch up (survival.go), and
// the conflicts, for which it suggests a command.

// conflicts returns the cached list of conflicts.
func (w *ReplicaWatch) conflicts() []conflict.Conflict {
	if protocol.Segments {
		return nil // replicas of a log cannot conflict
	}
	ctl := w.controller
	return w.lastConflicts.Get(struct{}{}, func(now time.Time) []conflict.Conflict {
		members := ctl.Pool.Registry.Members(now)
		return ctl.Conflicts.Update(members, wantedReplicas(members, ctl.Pool.Replicas(), ctl.Requests.Current()), now)
	})
}

// BehindDetail returns the detail text for the condition health.ReplicaBehind, or "".
func (w *ReplicaWatch) BehindDetail(now time.Time) string {
	conflicts := w.conflicts()
	if len(conflicts) == 0 {
		return w.survival().stuck
	}
	example := conflicts[0].Publisher
	return fmt.Sprintf("the replicas of %s differ, and cannot be merged; for example, for %s, %s",
		text.Count(len(conflicts), "dead or broken publisher"), example,
		conflict.Describe(w.controller.Pool.Registry.Members(now), example))
}

// BehindRemedy returns the remedy for the conflicts, which is empty if there are none.
func (w *ReplicaWatch) BehindRemedy() advice.Text {
	var remedies []advice.Text
	for _, c := range w.conflicts() {
		remedies = append(remedies, advice.Textf("check that the indexers reach each other, and wait if the publisher may recover; "+
			"otherwise give up the additions and removals that only one replica has, with %s",
			advice.PoolDiscard.With(c.Publisher, c.Discard)))
	}
	return advice.Merge(remedies)
}
