package pages

import (
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// Frontends answer without an indexer only if its coverage report describes all of its content.
func TestSurvivalNeedsReportsThatFrontendsRelyOn(t *testing.T) {
	owner := func() pool.Seen {
		facts := &pool.Facts{Node: admin.NodeStatus{Replicas: 2}}
		facts.SetRoles([]admin.PublisherRole{{Publisher: "p", Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: "5", Height: 5}})
		return pool.Seen{Facts: facts, Up: true}
	}
	for want, change := range map[string]func(*pool.Facts){
		"the pool would survive": func(*pool.Facts) {},
		"does not run Signpost":  func(f *pool.Facts) { f.Plain = true },
		"not assigned to it":     func(f *pool.Facts) { f.Unassigned = new(admin.Unassigned) },
		"restored":               func(f *pool.Facts) { f.Node.Replicas = 0 },
	} {
		members := []pool.Seen{owner(), owner()}
		change(members[1].Facts)
		got := judgeSurvival(members, 2, intents.Requests{}, nil)
		if !strings.Contains(got.text, want) || got.survives != (want == "the pool would survive") {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}
