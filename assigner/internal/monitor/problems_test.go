package monitor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// TestProblemsGroupManyIndexers checks that the same condition on many indexers is shown as one problem that names some of them.
func TestProblemsGroupManyIndexers(t *testing.T) {
	var all []health.Condition
	cards := make(map[health.Condition]card)
	for n := range placesShown + 3 {
		c := health.Condition{Code: health.Frozen, From: fmt.Sprint("a", n)}
		all, cards[c] = append(all, c), card{problemText: problemText{One: " is full", Many: "%d indexers are full"}}
	}
	if got := problemOf(health.Problems(all[:1])[0], cards, nil, true); got.Text != "a0 is full" {
		t.Errorf("of one: %+v", got)
	}
	found := health.Problems(all)
	if got := problemOf(found[0], cards, nil, true); len(found) != 1 || len(got.Places) != placesShown || got.More != 3 || got.Text != "8 indexers are full" {
		t.Errorf("got %+v", got)
	}
}

func TestRemedyFitsTheMemberAndTheDeployment(t *testing.T) {
	for _, tc := range []struct {
		dataDir string
		member  pool.Seen
		want    string
	}{
		{"", pool.Seen{State: pool.StateUnknown}, "start it, or correct its line in the pool file"},
		{"/data", pool.Seen{State: pool.StateUnknown}, "start it, and check that its pool port is reachable"},
		{"/data", pool.Seen{State: pool.StateLost}, "restart it, or remove it with signpost pool remove a:1"},
		{"/data", pool.Seen{State: pool.StateLost, Up: true}, "fix the cause"},
	} {
		mon := New(Config{Controller: new(control.Controller)})
		mon.Setup.DataDir, tc.member.Admin = tc.dataDir, "https://a:1"
		if got := mon.remedyFor(tc.member, stateProblems[tc.member.State]).String(); !strings.HasPrefix(got, tc.want) {
			t.Errorf("%s: got %q, want %q", tc.member.State, got, tc.want)
		}
	}
}
