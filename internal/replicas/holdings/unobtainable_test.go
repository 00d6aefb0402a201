package holdings

import (
	"testing"

	"github.com/signpost-index/signpost/api/admin"
)

func TestUnobtainableRangeExcusesOnlyItsOwnHole(t *testing.T) {
	owner := Part{Ranges: []admin.Range{{From: "5"}}}
	reporter := Part{Ranges: owner.Ranges, Layout: &admin.Layout{Unobtainable: []string{"5"}}}
	older := Part{Ranges: []admin.Range{{To: "2"}}}
	returned := Part{Ranges: []admin.Range{{To: "5"}}}
	for _, test := range []struct {
		name  string
		parts []Part
		want  int
	}{
		{"no report", []Part{owner, owner}, 0},
		{"one report suffices", []Part{owner, reporter}, 2},
		{"one owner", []Part{reporter}, 1},
		{"the reporter is leaving", []Part{owner, reporter.OrderOnly()}, 0},
		{"an older range has one replica", []Part{owner, reporter, older}, 1},
		{"an older range has two replicas", []Part{owner, reporter, older, older}, 2},
		{"an indexer with the range has returned", []Part{owner, reporter, returned}, 1},
	} {
		if got := ObtainableCopies(test.parts, 2); got != test.want {
			t.Errorf("%s: got %d replicas, want %d", test.name, got, test.want)
		}
	}
	if got := Copies([]Part{owner, reporter}, admin.Range{}, 0, 2); got != 0 {
		t.Errorf("got %d replicas of the whole chain, want 0", got)
	}
}

func TestHolderWithAnUnlistedTailIsDeletedDespiteAnUnobtainableRange(t *testing.T) {
	replica := func(role admin.Role, ranges string) Replica {
		p := &admin.CoveredPublisher{Role: role, Ranges: spans(ranges), Mark: "9", Height: 9, Layout: new(admin.Layout)}
		return Replica{CoveredPublisher: p}
	}
	owner := func(ranges, unobtainable string) Replica {
		r := replica(admin.RoleOwner, ranges)
		r.Layout.Unobtainable = []string{unobtainable}
		return r
	}
	holder, filling := replica(admin.RoleHolder, "3-5"), replica(admin.RoleHolder, "3-5")
	filling.Filling = true
	for _, test := range []struct {
		name          string
		owner, needed Replica
		want          bool
	}{
		{"the unobtainable range is older", owner("3-5 5-", "3"), holder, true},
		{"it may include the tail", owner("-3 3-5 7-", "7"), holder, false},
		{"it includes a listed range", owner("5-", "5"), holder, false},
		{"it may include an unfinished fill", owner("3-5 5-", "3"), filling, false},
		{"the missing range is obtainable", owner("3-5 5-", "1"), holder, false},
	} {
		if got := Compare([]Replica{test.owner}, test.needed, AllContent, 1); got.Enough() != test.want {
			t.Errorf("%s: got %+v, want enough replicas to be %v", test.name, got, test.want)
		}
	}
}
