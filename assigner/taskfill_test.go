package assigner

import (
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// TestTasksEstimateRemainingTime checks the estimated time for chains that a new owner fetches again after an indexer was lost.
func TestTasksEstimateRemainingTime(t *testing.T) {
	a, now := idleAssigner(t, "lost", "heir"), time.Now()
	see := func(name string, after time.Duration, roles ...admin.PublisherRole) {
		f := &pool.Facts{ID: peer.ID(name), Node: admin.NodeStatus{MultihashesPerSecond: 10}}
		f.SetRoles(roles)
		recordPoll(a.pool, url("admin", name), f, nil, now.Add(after))
	}
	tasks := func(after time.Duration) (text string) {
		for _, task := range a.controller.Tasks(now.Add(after)) {
			text += string(task.Kind) + ": " + task.Steps[0].Text
		}
		return text
	}
	role := func(publisher string, multihashes uint64, pending int) admin.PublisherRole {
		return admin.PublisherRole{Publisher: peer.ID(publisher), Role: admin.RoleOwner, Multihashes: multihashes, Pending: pending}
	}
	see("lost", 0, role("a", 1000, 0), role("b", 1000, 0))
	see("heir", time.Minute, role("a", 0, 500), role("b", 0, 500), role("new", 0, 500))
	if got := tasks(time.Minute); got != "fill: fetching older ads of 2 publishers, 0 % done, about 3m20s left" {
		t.Errorf("at the beginning: %q", got)
	}
	see("heir", 2*time.Minute, role("a", 400, 100), role("b", 100, 400), role("new", 70, 500))
	if got := tasks(2 * time.Minute); !strings.HasSuffix(got, "of 2 publishers, 25 % done, about 2m30s left") {
		t.Errorf("after a minute: %q", got)
	}
	see("heir", 3*time.Minute, role("a", 1000, 0), role("b", 1000, 0), role("new", 1e6, 500))
	if got := tasks(3 * time.Minute); got != "" {
		t.Errorf("at the end: %q", got)
	}
}
