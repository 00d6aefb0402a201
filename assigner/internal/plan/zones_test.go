package plan

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
)

// zoned returns an indexer like the function ours does, and uses the first letter of id as its zone. The indexer's publishers have no load,
// so the planner does not move them for balance.
func zoned(id, roles string) Indexer {
	ix := ours(id, roles)
	ix.Zone = id[:1]
	for i := range ix.Held {
		ix.Held[i].Load = 0
	}
	return ix
}

func withoutZones(v View) View {
	v.Indexers = slices.Clone(v.Indexers)
	for i := range v.Indexers {
		v.Indexers[i].Zone = ""
	}
	return v
}

func TestPlanWithZones(t *testing.T) {
	pool := func(indexers ...Indexer) View { return View{Indexers: indexers, Replication: 2, Moves: -1} }
	with := func(v View, change func(*View)) View {
		change(&v)
		return v
	}
	wanted := func(v *View) { v.Wanted = ids("p") }
	noMoves := func(v *View) { v.Moves, v.StaysPut = 0, true }
	lost := func(ix *Indexer) { ix.Reachable, ix.Lost = false, true }
	paused := func(ix *Indexer) { ix.Frozen = true }
	full := func(ix *Indexer) { ix.Frozen, ix.Full = true, true }
	draining := func(ix *Indexer) { ix.Draining = true }
	preset := func(ix *Indexer) { ix.Presets = ids("p") }

	for _, tc := range []struct {
		name           string
		view           View
		want, zoneless string // the plans with and without the zones
	}{
		{"a new publisher",
			with(pool(zoned("a1", ""), zoned("a2", ""), zoned("b1", "")), wanted), "p>a1 p>b1", "p>a1 p>a2"},
		{"a zone that an operator has frozen is not waited for",
			with(pool(zoned("a1", ""), zoned("a2", ""), but(zoned("b1", ""), paused)), wanted), "p>a1 p>a2", "p>a1 p>a2"},
		{"a full zone is",
			with(pool(zoned("a1", ""), zoned("a2", ""), but(zoned("b1", ""), full)), wanted), "p>a1", "p>a1 p>a2"},
		{"a standby is not used for its zone",
			with(pool(zoned("a1", ""), zoned("a2", ""), but(zoned("b1", ""), func(ix *Indexer) { ix.Standby = true })), wanted),
			"p>a1 p>a2", "p>a1 p>a2"},
		{"a zone comes before a preference",
			pool(zoned("a1", "p"), but(zoned("a2", ""), func(ix *Indexer) { ix.Preferred = ids("p") }), zoned("b1", "")),
			"p>b1 p+b1", "p>a2 p+a2"},
		{"pins win",
			with(pool(but(zoned("a1", "p"), preset), but(zoned("a2", "p"), preset), zoned("b1", "")), func(v *View) { v.Bound = ids("p") }),
			"", ""},
		{"a lost owner",
			pool(zoned("a1", "p"), zoned("a2", ""), but(zoned("b1", "p"), lost), zoned("b2", "")), "p>b2 p+b2", "p>a2 p+a2"},
		{"a frozen owner",
			pool(zoned("a1", "p"), zoned("a2", ""), but(zoned("b1", "p"), full), zoned("b2", "")), "p>b2", "p>a2"},
		{"a drain",
			pool(zoned("a1", "p"), zoned("a2", ""), but(zoned("b1", "p"), draining), zoned("b2", "")), "p>b2 p+b2", "p>a2 p+a2"},
		{"owners in one zone",
			pool(zoned("a1", "p"), zoned("a2", "p"), zoned("b1", "")), "p>b1 p+b1", ""},
		{"no move without rebalancing",
			with(pool(zoned("a1", "p"), zoned("a2", "p"), zoned("b1", "")), noMoves), "", ""},
		{"a replica may span zones",
			pool(zoned("a1", "p.+-"), zoned("b1", "p:-+"), zoned("c1", "p")), "", ""},
		{"a segment in one zone",
			pool(zoned("a1", "p"), zoned("a2", "p.+-"), zoned("b1", "p:-+")), "p+b1", ""},
		{"a drain waits for the other zone, even without rebalancing",
			with(pool(zoned("a1", "p"), zoned("a2", "p.+-"), zoned("b1", "p:-+"), but(zoned("b2", "p.+-"), draining)), noMoves),
			"p+b1 p/a2", "p/b2"},
		{"the last indexer of a zone can be drained",
			pool(zoned("a1", "p"), zoned("a2", "p"), but(zoned("b1", "p.+-"), draining)), "p/b1", "p/b1"},
		{"a zone returns",
			pool(zoned("a1", "p"), zoned("a2", "p"), zoned("b1", "p")), "p-a2 p/a2", "p-b1 p/b1"},
	} {
		if got := describe(tc.view); got != tc.want {
			t.Errorf("%s: got the plan %q, want %q", tc.name, got, tc.want)
		}
		if got := describe(withoutZones(tc.view)); got != tc.zoneless {
			t.Errorf("%s, without zones: got the plan %q, want %q", tc.name, got, tc.zoneless)
		}
	}
}

// TestBalanceWithinUnequalZones uses two replicas and two zones, so the only indexer of zone a carries half of the total load. The
// planner must still move publishers to a new, empty indexer in zone b.
func TestBalanceWithinUnequalZones(t *testing.T) {
	var names []string
	for n := range 60 {
		names = append(names, fmt.Sprint("p", n))
	}
	v := View{Replication: 2, Moves: -1}
	for id, publishers := range map[string][]string{"a1": names, "b1": names[:20], "b2": names[20:40], "b3": names[40:], "b4": nil} {
		v.Indexers = append(v.Indexers, but(ours(id, strings.Join(publishers, " ")), func(ix *Indexer) { ix.Zone = id[:1] }))
	}
	settle(t, &v)
	for id, least := range map[peer.ID]int{"a1": 60, "b1": 12, "b2": 12, "b3": 12, "b4": 12} {
		owned := slices.DeleteFunc(slices.Clone(v.find(id).Held), func(h Held) bool { return !h.IsOwner })
		if len(owned) < least {
			t.Errorf("%s owns %d publishers, want at least %d", string(id), len(owned), least)
		}
	}
}

func TestBalanceUsesANewZone(t *testing.T) {
	v := View{Replication: 2, Moves: -1}
	for id, publishers := range map[string]string{"a1": "p q r s t u", "b1": "p q r s t u", "c1": ""} {
		v.Indexers = append(v.Indexers, but(ours(id, publishers), func(ix *Indexer) { ix.Zone = id[:1] }))
	}
	settle(t, &v)
	if got := len(v.find("c1").Held); got != 4 {
		t.Errorf("the indexer in the new zone has %d publishers, want 4", got)
	}
}

func TestFullZoneAsksForAMachineOutsideTheOthers(t *testing.T) {
	full := but(zoned("b1", "p"), func(ix *Indexer) { ix.Frozen, ix.Full = true, true })
	d := Decide(View{Indexers: []Indexer{zoned("a1", "p"), zoned("a2", ""), full}, Replication: 2})
	if got, want := fmt.Sprint(d.TakenZones), "[[a]]"; got != want || len(d.Steps) > 0 {
		t.Errorf("got the taken zones %s and the steps %q, want %s and none", got, text(d.Steps), want)
	}
}

func TestAdviceKeepsZones(t *testing.T) {
	v := View{Replication: 2}
	for n, id := range []string{"b1", "a1", "a2", "a3"} {
		v.Indexers = append(v.Indexers, but(zoned(id, ""), func(ix *Indexer) { ix.Watched, ix.Room, ix.Stored = true, 100, int64(n) }))
	}
	if got := Advise(v).Indexer; got != "a1" {
		t.Errorf("got the advice to remove %q, want a1, because b1 is the last of its zone", string(got))
	}
}
