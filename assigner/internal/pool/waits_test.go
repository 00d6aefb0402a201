package pool

import (
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
)

// memberWith returns a responding member with one role for the publisher "p"; see roletest.WithSegments.
func memberWith(id peer.ID, role admin.Role, items string) Seen {
	f := &Facts{ID: id}
	f.SetRoles([]admin.PublisherRole{roletest.WithSegments("p", role, items)})
	return Seen{Facts: f, Up: true}
}

func TestRestartRequiresReplicasOnOtherIndexers(t *testing.T) {
	owner := func(id peer.ID, items string) Seen { return memberWith(id, admin.RoleOwner, items) }
	holder := func(id peer.ID, items string) Seen { return memberWith(id, admin.RoleHolder, items) }
	down, slow, stalled := owner("y", "++"), owner("y", "++"), owner("y", "+")
	down.Missing, slow.Slow, stalled.Facts.Roles[0].Obstacles.Unreachable = true, true, true
	reader := Seen{Facts: &Facts{ID: "x"}, Up: true}
	reader.Facts.SetRoles([]admin.PublisherRole{roletest.Owner("p", 100)})
	reader.Facts.Roles[0].Log.Open = roletest.Segment(1)
	p := newPool()
	if err := p.cfg.Requests.Change(func(in *intents.Requests) error { return in.Drain(intents.Drain{Indexer: "drained"}) }); err != nil {
		t.Fatal(err)
	}
	for name, tc := range map[string]struct {
		members  []Seen // the first one restarts
		replicas int
		waits    bool
	}{
		"two replicas":                      {[]Seen{owner("x", "++"), owner("y", "++")}, 1, false},
		"one replica":                       {[]Seen{owner("x", "++")}, 1, true},
		"one replica will do":               {[]Seen{owner("x", "++")}, 0, false},
		"two others are wanted":             {[]Seen{owner("x", "++"), owner("y", "++")}, 2, true},
		"the other is down":                 {[]Seen{owner("x", "++"), down}, 1, true},
		"the other may hang":                {[]Seen{owner("x", "++"), slow}, 1, true},
		"the other is draining":             {[]Seen{owner("x", "++"), owner("drained", "++")}, 1, true},
		"the other lacks a segment":         {[]Seen{owner("x", "++"), owner("y", "-+")}, 1, true},
		"the others have a segment each":    {[]Seen{owner("x", "++"), holder("y", "+-"), owner("z", "-+")}, 1, false},
		"no other ingests":                  {[]Seen{owner("x", "++"), holder("y", "++")}, 1, true},
		"the only holder":                   {[]Seen{holder("x", "+"), owner("y", "-"), owner("z", "-")}, 1, true},
		"a surplus holder":                  {[]Seen{holder("x", "+"), owner("y", "+")}, 1, false},
		"nothing has been fetched":          {[]Seen{owner("x", ""), owner("y", "")}, 1, false},
		"the other follows an open segment": {[]Seen{reader, owner("y", "+")}, 1, false},
		"but could not read the rest":       {[]Seen{reader, stalled}, 1, true},
	} {
		if got := p.Planner.RestartWait(tc.members[0], tc.replicas, tc.members); got != "" != tc.waits {
			t.Errorf("%s: got %q, want a wait: %v", name, got, tc.waits)
		}
	}
}

func TestWorkloadOfADrain(t *testing.T) {
	members := []Seen{memberWith("a", admin.RoleOwner, "+++"), memberWith("b", admin.RoleOwner, "+--")}
	v := plan.View{Replication: 1}
	for _, m := range members {
		ix := plan.Indexer{ID: m.ID(), Reachable: true, Draining: m.ID() == "a", SegmentRoom: -1, Held: m.Facts.Held(time.Now())}
		v.Indexers = append(v.Indexers, ix)
	}
	d := plan.Decide(v)
	got := WorkloadOf(d)
	want := admin.Transfer{Kind: admin.TransferCopy, Indexer: "b", From: "a", Publishers: 1, Publisher: "p", Segments: 2, Bytes: 200}
	if len(got.Transfers) == 0 || got.Transfers[0] != want || got.drains["a"].Bytes != 200 {
		t.Errorf("got %#v, want the copy %#v and a drain of 200 bytes", got, want)
	}
	const cause = "is behind: it has 1 of the 3 advertisements"
	if wait := newPool().Planner.DescribeDrain("a", d.Waits["a"], members); !strings.HasSuffix(wait, cause) {
		t.Errorf("got the wait %q, want it to end with %q", wait, cause)
	}
}
