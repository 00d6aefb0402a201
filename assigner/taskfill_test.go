package assigner

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
)

// TestTasksEstimateRemainingTime checks the progress and the estimated time of the copies to a new owner.
func TestTasksEstimateRemainingTime(t *testing.T) {
	a, now := idleAssigner(t, "old", "heir"), time.Now()
	see := func(name string, role admin.Role, items string) {
		f := &pool.Facts{ID: peer.ID(name), Node: admin.NodeStatus{SegmentRoom: -1}}
		f.SetRoles([]admin.PublisherRole{roletest.WithSegments("p", role, items)})
		recordPoll(a.pool, url("admin", name), f, nil, now)
	}
	see("old", admin.RoleHolder, "++++")
	if err := a.intents.Change(func(in *intents.Requests) error { return in.Drain(intents.Drain{Indexer: "old"}) }); err != nil {
		t.Fatal(err)
	}
	for minute, step := range []struct{ items, want string }{
		{"----", "copied 0 B of 400 B (0 %)"},
		{"+---", "copied 100 B of 400 B (25 %), about 3 min left"},
		{"++++", ""},
	} {
		see("heir", admin.RoleOwner, step.items)
		at := now.Add(time.Duration(minute) * time.Minute)
		a.pool.Planner.Plan(at)
		got := ""
		for _, task := range a.controller.Tasks(at) {
			if task.Kind == control.TaskFill {
				got += task.Steps[0].Text
			}
		}
		if got != step.want {
			t.Errorf("after %d minutes: got %q, want %q", minute, got, step.want)
		}
	}
}
