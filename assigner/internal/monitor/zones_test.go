package monitor

import (
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
)

func TestSurvivalOfZones(t *testing.T) {
	member := func(id peer.ID, zone string, items ...string) pool.Seen {
		facts := &pool.Facts{ID: id, Node: admin.NodeStatus{Replicas: 2, Zone: zone}}
		for _, has := range items {
			role := roletest.WithSegments("p", admin.RoleOwner, has)
			if strings.HasSuffix(has, "-") {
				role = roletest.WithSegments("p", admin.RoleHolder, has)
			}
			facts.SetRoles([]admin.PublisherRole{role})
		}
		return pool.Seen{Facts: facts, Up: true, State: pool.StateActive}
	}
	all, older, newer := "++", "+-", "-+"
	for _, tc := range []struct {
		members []pool.Seen
		want    string
	}{
		{[]pool.Seen{member("a", "", all), member("b", "", all)}, "would survive the loss of any one indexer"},
		{[]pool.Seen{member("a", "east", all), member("b", "west", all)}, "would survive the loss of any one zone"},
		{[]pool.Seen{member("a", "east", all), member("b", "west", newer), member("c", "north", older)}, "any one zone"},
		{[]pool.Seen{member("a", "east", all), member("b", "east", all)}, "one zone: all indexers are in zone east"},
		{[]pool.Seen{member("a", "east", all), member("b", "", all)}, "one zone: 1 indexer without --zone"},
		{[]pool.Seen{member("a", "east", all), member("b", "east", all), member("c", "west")}, "on zone east, and it waits for rebalancing"},
		{[]pool.Seen{member("a", "east", all), member("b", "west", newer), member("c", "east", older)}, "depends on zone east"},
		{[]pool.Seen{member("a", "east", all), member("b", "west")}, "would not survive the loss of one indexer"},
	} {
		got := judgeSurvival(tc.members, 2, intents.Requests{}, true, nil)
		atRisk := strings.Contains(got.text, "loss of one zone")
		survives := strings.HasSuffix(tc.want, "any one zone")
		if !strings.Contains(got.text, tc.want) || got.survivesZone != survives || atRisk != (got.zoneRisk != "") {
			t.Errorf("got %+v, want %q", got, tc.want)
		}
	}
}
