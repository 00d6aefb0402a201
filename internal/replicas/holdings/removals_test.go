package holdings

import (
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

func TestAbandonedAdsOfAStuckOwnerAreNotMissed(t *testing.T) {
	// The owner's checkpoint is on an abandoned branch, so it counts eight advertisements of a chain that has seven.
	stuck := admin.CoveredPublisher{Mark: "abandoned", Height: 2, Above: 5, Ahead: 6, AboveHeight: 8, BeyondGap: "7"}
	readOn := stuck
	readOn.Ahead++
	for _, c := range []struct {
		name       string
		own, other admin.CoveredPublisher
		want       bool
	}{
		{"a holder has read the new branch", admin.CoveredPublisher{Mark: "1", Passed: "7", Height: 7}, stuck, false},
		{"its checkpoint is at the head", admin.CoveredPublisher{Mark: "7", Height: 7}, stuck, false},
		{"it is one advertisement behind", admin.CoveredPublisher{Mark: "1", Passed: "6", Height: 6}, stuck, true},
		{"the owner has read a newer one", admin.CoveredPublisher{Mark: "1", Passed: "7", Height: 7}, readOn, true},
	} {
		if got := MayMissRemovals(&c.own, &c.other); got != c.want {
			t.Errorf("%s: got %t, want %t", c.name, got, c.want)
		}
	}
}
