package pool

import (
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
)

func TestOnlyDismissedPublishersWithoutAdsAreReleasedEarly(t *testing.T) {
	now := time.Now()
	p, n := newPool(), newMember(now)
	n.Admin = "http://indexer.example"
	p.Registry.members = []*Member{n}
	f := &Facts{ID: "indexer"}
	f.SetRoles([]admin.PublisherRole{
		{Publisher: "dead", Role: admin.RoleOwner, Since: now, NeverFetched: true},
		{Publisher: "untried", Role: admin.RoleOwner, Since: now},
		{Publisher: "working", Role: admin.RoleOwner, Since: now, Pending: 1},
	})
	recordPoll(p, n.Admin, f, nil, now)
	want := []Trial{TrialFailed, TrialPending, TrialPassed, TrialPending}
	if got := p.Router.Trials([]peer.ID{"dead", "untried", "working", "unknown"}); !slices.Equal(got, want) {
		t.Errorf("trials: got %v, want %v", got, want)
	}

	p.Router.Dismiss([]peer.ID{"dead", "working"})
	var released []peer.ID
	for _, step := range plan.Decide(p.Planner.Peek(now)).Steps {
		if step.Kind == plan.Release {
			released = append(released, step.Publisher)
		}
	}
	if !slices.Equal(released, []peer.ID{"dead"}) {
		t.Errorf("released %q, want only the dead publisher", released)
	}
}
