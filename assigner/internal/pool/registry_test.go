package pool

import (
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/content/segment"
)

func TestStatusAwaitsAMemberThatHasNotAppliedAChange(t *testing.T) {
	n := &Member{PoolMember: admin.PoolMember{Find: "http://owner"}, facts: &Facts{ID: "owner"}}
	n.facts.SetRoles([]admin.PublisherRole{roletest.Owner("publisher", 50)})
	reg := &Registry{members: []*Member{n}}
	for entry, want := range map[uint32]bool{50: false, 51: true} {
		if got := reg.Awaits(n.Find, "publisher", segment.Name{Segment: roletest.Segment(1), N: entry}); got != want {
			t.Errorf("entry %d: got %v, want %v", entry, got, want)
		}
	}
}
