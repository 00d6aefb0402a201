package monitor

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// has returns an indexer that owns the given publishers, each with one ad.
func has(name string, publishers ...peer.ID) pool.Seen {
	f := &pool.Facts{ID: peer.ID(name)}
	var roles []admin.PublisherRole
	for _, id := range publishers {
		roles = append(roles, roletest.Owner(id, 1))
	}
	f.SetRoles(roles)
	return pool.Seen{PoolMember: admin.PoolMember{Admin: name}, Facts: f, Up: true}
}

// TestPublisherStateCombinesAllIndexers checks that each publisher is counted once, with a state that is derived from all of its
// indexers, and that a publisher with a problem is listed first.
func TestPublisherStateCombinesAllIndexers(t *testing.T) {
	down := has("y", "b", "c")
	down.Up = false
	admitted := func(peer.ID) judge.Admission { return judge.Admission{} }
	s := summarizePublishers([]pool.Seen{has("x", "a", "b"), down, {}}, admitted, func(peer.ID, string) bool { return true })
	if s.Publishers[judge.Indexed] != 2 || s.Publishers[judge.Silent] != 1 || len(s.Worst) != 3 {
		t.Errorf("%v of %d", s.Publishers, len(s.Worst))
	}
	if first := s.Worst[0]; first.ID != "c" || first.Node != "y" {
		t.Errorf("the first is %+v, want c, whose only indexer does not answer", first)
	}
	for _, p := range s.Worst {
		if want := peer.ID("x").String() + " " + peer.ID("y").String(); p.ID == "b" && p.Owners != want {
			t.Errorf("the owners of b are %q, want %q", p.Owners, want)
		}
	}
	if j := pool.Standing([]pool.Seen{down}, "c"); j.State != judge.Silent {
		t.Errorf("c alone: %+v", j)
	}
}

// TestFiguresAreCurrent checks that the statistics of an indexer that is down are marked with their age. Neither such an indexer nor a
// frozen one may show a forecast of when it will freeze.
func TestFiguresAreCurrent(t *testing.T) {
	seconds, read := 7200.0, time.Now().Add(-time.Hour)
	for name, tc := range map[string]struct {
		up, frozen bool
		fullIn     bool
	}{"up": {true, false, true}, "frozen": {true, true, false}, "down": {false, false, false}} {
		s := has("x", "a")
		s.Up, s.ReadAt, s.Facts.Frozen, s.Facts.Node.FreezeSeconds = tc.up, read, tc.frozen, &seconds
		m, n := MemberOf(s), nodeOf(s, false)
		if (m.FreezeSeconds != nil) != tc.fullIn || (n.FullIn > 0) != tc.fullIn {
			t.Errorf("%s: full in %v and %v", name, m.FreezeSeconds, n.FullIn)
		}
		if m.AsOf.Equal(read) == tc.up || n.Old == tc.up {
			t.Errorf("%s: figures as of %v, old %v", name, m.AsOf, n.Old)
		}
	}
}

// TestForecastCountsSpaceOfAllIndexers checks the forecast for the whole pool. The space of an indexer that is not growing counts,
// because it will take over the publishers of a full one. The space of an indexer that is down or draining does not.
func TestForecastCountsSpaceOfAllIndexers(t *testing.T) {
	nodes := []poolpage.Node{
		{State: "active", RoomBytes: 3600, FullIn: time.Hour}, {State: "standby", RoomBytes: 7200},
		{State: "down", RoomBytes: 1e6}, {State: "draining", RoomBytes: 1e6}, {State: "active", RoomBytes: -1},
	}
	if v := vitals(nodes, publisherSummary{}); v.FirstFullIn != time.Hour || v.AllFullIn != 3*time.Hour {
		t.Errorf("first full in %v, all in %v", v.FirstFullIn, v.AllFullIn)
	}
	nodes[1].RoomBytes = 1 << 62
	if texts := vitals(nodes, publisherSummary{}).AllFull(); texts != "not within a year" {
		t.Errorf("with much room: %s", texts)
	}
	if v := vitals(nodes[1:], publisherSummary{}); v.AllFullIn != 0 {
		t.Errorf("none grows, and all are full in %v", v.AllFullIn)
	}
}

func TestMemberShowsTheLimitThatApplies(t *testing.T) {
	const gib = 1 << 30
	for name, tc := range map[string]struct {
		disk    admin.Disk
		quota   int64
		reserve int64
		full    bool
	}{
		"percentage":           {disk: admin.Disk{UsedBytes: 10 * gib, FreeBytes: 90 * gib, MinFreeBytes: gib}},
		"reserve":              {disk: admin.Disk{UsedBytes: 5 * gib, FreeBytes: 95 * gib, MinFreeBytes: 91 * gib}, reserve: 91 * gib},
		"below the reserve":    {disk: admin.Disk{UsedBytes: 10 * gib, FreeBytes: 90 * gib, MinFreeBytes: 91 * gib}, reserve: 91 * gib, full: true},
		"quota before reserve": {disk: admin.Disk{UsedBytes: 5 * gib, FreeBytes: 95 * gib, MinFreeBytes: 91 * gib}, quota: gib},
		"blocks kept for root": {disk: admin.Disk{TotalBytes: 105 * gib, UsedBytes: 96 * gib, FreeBytes: 4 * gib}, full: true},
	} {
		s := has("x", "a")
		s.Facts.Node = admin.NodeStatus{FreezePercent: 95, Disks: []admin.Disk{tc.disk}, QuotaBytes: tc.quota}
		if m := MemberOf(s); m.ReserveBytes != tc.reserve || m.Full != tc.full {
			t.Errorf("%s: reserve %d, full %v; want %d, %v", name, m.ReserveBytes, m.Full, tc.reserve, tc.full)
		}
	}
}
