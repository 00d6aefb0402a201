package monitor

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// TestLongSyncDoesNotTurnLagOfDeadPublisherIntoWarning follows the first sync of a long chain, at an indexer that reports a dead
// publisher as lagging. The condition must be a warning only while the long chain may have stalled too.
func TestLongSyncDoesNotTurnLagOfDeadPublisherIntoWarning(t *testing.T) {
	requests, _ := intents.Open("") // in memory only
	mon := New(Config{Controller: &control.Controller{Config: control.Config{Requests: requests}}})
	start := time.Now()
	working := admin.PublisherRole{Publisher: "working", Role: admin.RoleOwner, Pending: 1, IndexSeconds: 7200}
	dead := working
	dead.Publisher, dead.LastError, dead.Obstacles.Unreachable = "dead", "connection refused", true

	for _, step := range []struct {
		name    string
		minute  int
		mark    string
		pending int
		walking bool
		want    health.Severity
	}{
		{name: "no progress has been observed", pending: 100, want: health.Warning},
		{name: "the chain is being read", minute: 1, pending: 900, walking: true, want: health.Info},
		{name: "the walk has ended", minute: 2, pending: 1000, want: health.Info},
		{name: "the checkpoint advances", minute: 20, mark: "a", pending: 800, want: health.Info},
		{name: "the checkpoint advances again", minute: 40, mark: "b", pending: 600, want: health.Info},
		{name: "the sync has stalled", minute: 70, mark: "b", pending: 600, want: health.Warning},
		{name: "the sync has finished", minute: 80, mark: "c", want: health.Info},
		{name: "the publisher is idle", minute: 200, mark: "c", want: health.Info},
		{name: "a new advertisement waits", minute: 201, mark: "c", pending: 1, want: health.Info},
		{name: "that advertisement has stalled", minute: 231, mark: "c", pending: 1, want: health.Warning},
	} {
		working.Mark, working.Pending, working.Obstacles.Walking = step.mark, step.pending, step.walking
		f := &pool.Facts{ID: "indexer", Node: admin.NodeStatus{Conditions: []health.Condition{health.PublisherLagging.Since(start)}}}
		f.SetRoles([]admin.PublisherRole{working, dead})
		members := []pool.Seen{{Facts: f, Up: true, ReadAt: start.Add(time.Duration(step.minute) * time.Minute)}}

		backlogs := mon.progress.observe(members)
		if got := mon.relayed(members[0], members, backlogs[f.ID])[0].Severity; got != step.want {
			t.Errorf("%s: got the severity %s, want %s", step.name, got, step.want)
		}
	}
}
