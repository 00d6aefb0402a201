package holdings

import (
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

// A holder has frozen after applying only a removal beyond its checkpoint. The publisher has died before the new owner could read anything.
func TestHolderWithOnlyARemovalNeedsNoReplica(t *testing.T) {
	owner := Replica{CoveredPublisher: &admin.CoveredPublisher{Role: admin.RoleOwner, Ranges: []admin.Range{{}}}}
	for _, listsAllContent := range []bool{true, false} {
		holder := Replica{CoveredPublisher: &admin.CoveredPublisher{
			Role: admin.RoleHolder, Mark: "head", Height: 20, Top: 19, Layout: &admin.Layout{Complete: listsAllContent},
		}}
		if got := Compare([]Replica{owner}, holder, ConfirmedContent, 1); got.Enough() != listsAllContent {
			t.Errorf("with a complete layout (%v): got %+v, want enough replicas only with such a layout", listsAllContent, got)
		}
	}
}
