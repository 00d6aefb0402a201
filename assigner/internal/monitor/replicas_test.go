package monitor

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
)

func TestShortfalls(t *testing.T) {
	type change func(*pool.Seen)
	owner := func(changes ...change) pool.Seen {
		s := has("indexer")
		s.Facts.SetRoles([]admin.PublisherRole{roletest.WithSegments("p", admin.RoleOwner, "++")})
		for _, c := range changes {
			c(&s)
		}
		return s
	}
	with := func(role admin.Role, items string) change {
		return func(s *pool.Seen) { s.Facts.SetRoles([]admin.PublisherRole{roletest.WithSegments("p", role, items)}) }
	}
	frozen := func(s *pool.Seen) { s.Facts.Frozen = true }
	down := func(s *pool.Seen) { s.Up, s.Missing = false, true }
	restarting := func(s *pool.Seen) { s.Resting = true }
	lagging := func(s *pool.Seen) { s.Facts.Roles[0].Pending = 100 }
	preset := func(s *pool.Seen) { s.Preset = []peer.ID{"p"} }
	oneStored := shortfall{wanted: 2, owners: 2, stored: 1}
	stopped := owner(frozen, with(admin.RoleOwner, "+-"))
	var oneReplica intents.Requests
	oneReplica.Copies = []intents.Copies{{Publisher: "p", Copies: 1}}
	successor := owner(with(admin.RoleOwner, "-+"))

	for name, tc := range map[string]struct {
		members  []pool.Seen
		requests intents.Requests
		want     shortfall // the expected replica counts of publisher "p"; zero if it has enough replicas
	}{
		"healthy":              {members: []pool.Seen{owner(), owner()}},
		"lagging":              {members: []pool.Seen{owner(), owner(lagging)}},
		"planned restart":      {members: []pool.Seen{owner(), owner(frozen, down, restarting)}},
		"not read yet":         {members: []pool.Seen{owner(), {Awaited: true}}},
		"moved":                {members: []pool.Seen{owner(), owner(frozen, with(admin.RoleHolder, "+-")), successor}},
		"pinned to one":        {members: []pool.Seen{owner(preset)}},
		"one replica wanted":   {members: []pool.Seen{owner()}, requests: oneReplica},
		"down":                 {members: []pool.Seen{owner(), owner(down)}, want: shortfall{wanted: 2, owners: 1, stored: 1}},
		"frozen":               {members: []pool.Seen{owner(), owner(frozen)}, want: shortfall{wanted: 2, owners: 1, stored: 2}},
		"two of three frozen":  {members: []pool.Seen{stopped, stopped, successor}, want: shortfall{wanted: 2, owners: 1, stored: 1}},
		"lost, and not served": {members: []pool.Seen{successor, successor}},
		"lost, and being fetched again": {
			members: []pool.Seen{successor, owner(with(admin.RoleOwner, "-+"), lagging)}, want: shortfall{wanted: 2, owners: 2},
		},
		"needs a copy": {members: []pool.Seen{owner(), successor}, want: oneStored},
	} {
		if got := shortfalls(tc.members, 2, tc.requests)["p"]; got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}

// TestShortfallsAreReportedOnlyIfLasting checks that a brief lack of replicas is not reported. During a steady stream of moves,
// there is always some publisher that briefly lacks a replica.
func TestShortfallsAreReportedOnlyIfLasting(t *testing.T) {
	var w ReplicaWatch
	start := time.Now()
	w.update(map[peer.ID]shortfall{"lasting": {}, "first": {}}, start)
	got := w.update(map[peer.ID]shortfall{"lasting": {}, "second": {}}, start.Add(underReplicatedAfter))
	if got.publishers != 1 || got.example != "lasting" {
		t.Errorf("got %+v, want only the lasting shortfall", got)
	}
}
