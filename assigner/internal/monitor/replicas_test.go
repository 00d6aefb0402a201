package monitor

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

func TestShortfalls(t *testing.T) {
	type change func(*pool.Seen)
	owner := func(changes ...change) pool.Seen {
		s := has("indexer", "p")
		for _, c := range changes {
			c(&s)
		}
		return s
	}
	covering := func(from, to string) change {
		return func(s *pool.Seen) { s.Facts.Roles[0].Ranges = []admin.Range{{From: from, To: to}} }
	}
	frozen := func(s *pool.Seen) { s.Facts.Frozen = true }
	down := func(s *pool.Seen) { s.Up, s.Missing = false, true }
	restarting := func(s *pool.Seen) { s.Resting = true }
	lagging := func(s *pool.Seen) { s.Facts.Roles[0].Pending = 100 }
	preset := func(s *pool.Seen) { s.Preset = []peer.ID{"p"} }
	offChain := func(names ...string) change {
		return func(s *pool.Seen) { s.Facts.Roles[0].OffChain, s.Facts.Roles[0].OffChainParts = true, names }
	}
	inactive := func(s *pool.Seen) { s.Facts.Roles[0].Obstacles.Inactive = true }
	oneStored := shortfall{wanted: 2, owners: 2, stored: 1}
	stopped := owner(frozen, covering("", "ad"))
	var oneReplica intents.Requests
	oneReplica.Copies = []intents.Copies{{Publisher: "p", Copies: 1}}
	successor := owner(covering("ad", ""))

	for name, tc := range map[string]struct {
		members  []pool.Seen
		requests intents.Requests
		want     shortfall // the expected replica counts of publisher "p"; zero if it has enough replicas
	}{
		"healthy":             {members: []pool.Seen{owner(), owner()}},
		"lagging":             {members: []pool.Seen{owner(), owner(lagging)}},
		"planned restart":     {members: []pool.Seen{owner(), owner(frozen, down, restarting)}},
		"not read yet":        {members: []pool.Seen{owner(), {Awaited: true}}},
		"handed off":          {members: []pool.Seen{owner(), stopped, successor}},
		"pinned to one":       {members: []pool.Seen{owner(preset)}},
		"one replica wanted":  {members: []pool.Seen{owner()}, requests: oneReplica},
		"down":                {members: []pool.Seen{owner(), owner(down)}, want: shortfall{wanted: 2, owners: 1, stored: 1}},
		"frozen":              {members: []pool.Seen{owner(), stopped}, want: shortfall{wanted: 2, owners: 1, stored: 2}},
		"two of three frozen": {members: []pool.Seen{stopped, stopped, successor}, want: shortfall{wanted: 2, owners: 1, stored: 1}},
		"needs a backfill":    {members: []pool.Seen{owner(), successor}, want: shortfall{wanted: 2, owners: 2, stored: 1}},

		"same branch":           {members: []pool.Seen{owner(offChain("a", "b")), owner(offChain("b", "a"))}},
		"unique branch":         {members: []pool.Seen{owner(offChain("a", "b")), owner(offChain("a"))}, want: oneStored},
		"unnamed branches":      {members: []pool.Seen{owner(offChain("")), owner(offChain(""))}, want: oneStored},
		"unique branch, hidden": {members: []pool.Seen{owner(offChain("a")), owner(inactive)}},
	} {
		if got := shortfalls(tc.members, 2, tc.requests)["p"]; got != tc.want {
			t.Errorf("%s: got %+v, want %+v", name, got, tc.want)
		}
	}
}

// TestShortfallsAreReportedOnlyIfLasting checks that a brief lack of replicas is not reported. During a steady stream of handoffs,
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
