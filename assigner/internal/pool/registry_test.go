package pool

import (
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// An owner that has taken over at height 50 has no content that an older removal affects, unless it has copied some from a lagging source.
func TestStatusAwaitsAMemberThatReappliesRemovals(t *testing.T) {
	for _, following := range []bool{false, true} {
		n := &Member{PoolMember: admin.PoolMember{Find: "http://owner"}, facts: &Facts{ID: "owner"}}
		n.facts.SetRoles([]admin.PublisherRole{{
			Publisher: "publisher", Role: admin.RoleOwner, Ranges: []admin.Range{{From: "50"}}, Mark: "50", Height: 50, Following: following,
		}})
		reg := &Registry{members: []*Member{n}}
		if got := reg.Awaits(n.Find, "publisher", 40, segment.Name{}); got != following {
			t.Errorf("Following is %v: Awaits returns %v, want %v", following, got, following)
		}
	}
}
