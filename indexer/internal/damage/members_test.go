package damage

import (
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
)

func TestCheckContained(t *testing.T) {
	// An owner has all live items of a segment that starts with three items.
	owner := func(id peer.ID, applied, lastItem, items uint32) admin.Coverage {
		holding := segment.Holding{Applied: applied, Live: lastItem, Have: applied, Needs: lastItem, Items: items, LiveItems: items}
		log := &admin.Log{Report: segment.Report{Role: segment.Owner, Segments: segment.Holdings{{Born: 1}: holding}}}
		return admin.Coverage{ID: id, Publishers: []admin.CoveredPublisher{{Publisher: "publisher", Role: admin.RoleOwner, Log: log}}}
	}
	tests := []struct {
		name          string
		damaged       admin.Coverage
		other         admin.Coverage
		wantContained bool
	}{
		{"equal logs", owner("damaged", 3, 3, 3), owner("other", 3, 3, 3), true},
		{"an unsent item", owner("damaged", 4, 4, 4), owner("other", 3, 3, 3), false},
		{"an unsent removal", owner("damaged", 5, 3, 2), owner("other", 3, 3, 3), false},
		{"an unsent removal that the other has read too", owner("damaged", 5, 3, 2), owner("other", 3, 3, 2), true},
		{"unsent entries that change no item", owner("damaged", 4, 3, 3), owner("other", 3, 3, 3), true},
	}
	for _, test := range tests {
		err := checkContained(test.damaged, true, []admin.Coverage{test.other})
		if (err == nil) != test.wantContained {
			t.Errorf("%s: got %v, want contained to be %v", test.name, err, test.wantContained)
		}
	}
}
