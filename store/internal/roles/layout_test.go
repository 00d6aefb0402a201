package roles_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// Other members conclude that the start of a run is an ancestor of its end. The runs here are long enough to be cached.
func TestRunsEndAtAForkBeyondTheCheckpoint(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)...)
	storetest.Must(t, chains.On(s).SetError("pub", "the first ad is lost", storetest.Time))
	chain := storetest.NewChain("pub", "prov")
	lost := chain.Next("lost", "m").Ad
	extend := func() {
		for n := range 100 {
			storetest.Write(t, s, chain.Next(fmt.Sprint(n), "m"), storetest.Metadata)
		}
	}
	wantRuns := func(want ...rows.Range) {
		t.Helper()
		storetest.Must(t, s.Sync())
		role, _, err := roles.On(s).RoleState("pub")
		storetest.Must(t, err)
		if !slices.Equal(role.Layout.Runs, want) || !role.Layout.Complete {
			t.Fatalf("got the layout %+v, want a complete one with the runs %v", role.Layout, want)
		}
	}

	extend()
	forkPoint := chain.Last.Ad
	wantRuns(rows.Range{From: lost, To: forkPoint})
	extend()
	oldBranch := rows.Range{From: lost, To: chain.Last.Ad}
	wantRuns(oldBranch)
	chain.Last.Ad = forkPoint
	for range 2 {
		extend()
		wantRuns(oldBranch, rows.Range{From: forkPoint, To: chain.Last.Ad})
	}
}
