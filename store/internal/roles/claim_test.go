package roles_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

func TestRemovalsInABacklogAreNoSpans(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)...)
	chain := storetest.NewChain("pub", "prov")
	for n := range 100 {
		chain.Next(fmt.Sprint(n), "m") // not applied yet
		storetest.Write(t, s, chain.Next(fmt.Sprint(n), ""), storetest.Removal)
		if n%50 == 49 {
			storetest.Write(t, s, chain.Next(fmt.Sprint("kept ", n), "m"), storetest.Content, storetest.MH(uint64(n)))
		}
	}
	storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""))
	role, _, err := roles.On(s).RoleState("pub")
	storetest.Must(t, err)
	if len(role.Spans) != 2 || !role.Layout.Complete {
		t.Errorf("got %d spans and the layout %+v, want the two with content, and a complete layout", len(role.Spans), role.Layout)
	}
}

// Other members conclude that each ad in Layout.Heights is an ancestor of the newest ad in the report. After an unfreeze, the reported
// checkpoint stays behind the mark until the skipped ads have been reprocessed.
func TestLayoutHasNoHeightsBeyondTheReportedCheckpoint(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	storetest.Must(t, roles.On(s).Open([]peer.ID{"pub"}, storetest.Time)...)
	chain := storetest.NewChain("pub", "prov")
	storetest.Write(t, s, chain.Next("first", "m"), storetest.Content, storetest.MH(1))
	storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""))
	storetest.Write(t, s, chain.Next("skipped", "m"), storetest.Skipped)
	storetest.Must(t, roles.On(s).Unfreeze())
	pending := chain.Next("pending", "m")
	storetest.Write(t, s, chain.Next("newest", "m"), storetest.Content, storetest.MH(2))
	storetest.Must(t, roles.On(s).FreezeFor(storetest.Time, ""))
	storetest.Write(t, s, pending, storetest.Skipped)
	storetest.Must(t, s.Sync())

	role, _, err := roles.On(s).RoleState("pub")
	storetest.Must(t, err)
	if len(role.Spans) != 1 {
		t.Fatalf("got the spans %v, want one with the newest ad", role.Spans)
	}
	for ad, height := range role.Layout.Heights {
		if newest := max(role.Height, role.Passed.Height); height > newest {
			t.Errorf("the layout has %s at height %d, but the report ends at height %d", ad, height, newest)
		}
	}
}

// A former owner keeps reading the chain, so it may be in the middle of a range when it takes the publisher over again.
func TestSecondTakeoverBorrowsAPartlyReadRange(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	openOne(t, s, "pub")
	chain := storetest.NewChain("pub", "prov")
	first := chain.Next("first", "m")
	storetest.Write(t, s, first, storetest.Content, storetest.MH(1))
	closeOne(t, s, "pub")
	var ads []records.Ad
	for n := range 5 {
		ads = append(ads, chain.Next(fmt.Sprint(n), "m"))
	}
	storetest.Write(t, s, ads[4], storetest.Skipped)
	storetest.Write(t, s, ads[3], storetest.Skipped)
	storetest.Must(t, chains.On(s).AddScanned("pub", nil, 0, &rows.Scan{Next: ads[2].Ad, Pos: ads[2].Pos}))

	lent := []rows.Range{{From: ads[0].Ad, To: ads[4].Ad}}
	takeover := roles.Takeover{Publisher: "pub", From: "source", Time: storetest.Time, Mark: first.AdRef, Height: 1, Spans: lent}
	storetest.Must(t, roles.On(s).TakeOver([]roles.Takeover{takeover})...)
	rest := []rows.AdRef{ads[2].AdRef, ads[1].AdRef, ads[0].AdRef}
	storetest.Must(t, chains.On(s).AddScanned("pub", rest, ads[2].Pos, nil), s.Sync())

	role, _, err := roles.On(s).RoleState("pub")
	storetest.Must(t, err)
	if !slices.Equal(role.Borrowed, lent) {
		t.Errorf("got the borrowed ranges %v, want %v", role.Borrowed, lent)
	}
	for n, ad := range ads {
		if got, want := s.Known("pub").Assignment.Borrows(ad.Pos), n > 0; got != want {
			t.Errorf("ad %d is borrowed: got %v, want %v", n, got, want)
		}
	}
}
