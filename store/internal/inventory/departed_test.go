package inventory_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/inventory"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// writeChain applies ten ads of a new chain. Ad n adds the multihash first+n.
func writeChain(t *testing.T, s *state.State, publisher, provider peer.ID, first uint64) {
	t.Helper()
	chain := storetest.NewChain(publisher, provider)
	chain.Last.Pos = s.Known(publisher).Progress.Epoch
	update := records.ProviderUpdate{Time: storetest.Time, PublisherAddrs: []string{"/dns/publisher"}}
	for n := range uint64(10) {
		storetest.Write(t, s, chain.Next(fmt.Sprint(publisher, n), "m"), storetest.Updating(storetest.Content, update), storetest.MH(first+n))
	}
}

// depart removes a publisher and its own providers, reclaims their space, and returns the publishers that a purge then deletes.
func depart(t *testing.T, s *state.State, publisher peer.ID, providers ...peer.ID) []peer.ID {
	t.Helper()
	isGone := func(p peer.ID) bool { return p == publisher }
	_, _, err := roles.On(s).RetirePublisher(publisher, providers, isGone, storetest.Time, func(rows.PublisherState) bool { return true })
	storetest.Must(t, err, inventory.On(s).SweepReleased(t.Context(), false), records.On(s).Compact(t.Context()))
	purged, err := inventory.On(s).Purge(t.Context(), inventory.On(s).Departed())
	storetest.Must(t, err, storetest.Sound(s))
	return purged
}

// keys returns the keys of all rows.
func keys(t *testing.T, s *state.State) (all [][]byte) {
	t.Helper()
	storetest.Must(t, s.ReadSnapshot("list rows", nil, func(r engine.Reader) error {
		return engine.Scan(r, []byte{0}, []byte{0xff}, func(key, _ []byte) error {
			all = append(all, bytes.Clone(key))
			return nil
		})
	}))
	return all
}

func TestDepartedPublishersLeaveNoRows(t *testing.T) {
	fs := vfs.NewCrashableMem()
	s := storetest.Open(t, fs)
	writeChain(t, s, "stays", "stays", 0)
	var afterFirst [][]byte
	for n := range 3 {
		id := peer.ID(fmt.Sprint("leaves", n))
		writeChain(t, s, id, id, 100)
		if purged := depart(t, s, id, id); !slices.Equal(purged, []peer.ID{id}) {
			t.Fatalf("purged %q, want %q", purged, string(id))
		}
		if n == 0 {
			afterFirst = keys(t, s)
		}
	}
	if got := keys(t, s); !slices.EqualFunc(got, afterFirst, bytes.Equal) {
		t.Errorf("the rows after three departures are %q, want those after the first, %q", got, afterFirst)
	}

	storetest.Must(t, s.Sync())
	s = storetest.AfterPowerLoss(t, fs)
	writeChain(t, s, "leaves0", "leaves0", 100)
	for _, n := range []uint64{0, 9, 100, 109} {
		if found := storetest.Found(t, s, storetest.MH(n)); len(found) != 1 {
			t.Errorf("after a publisher has returned, multihash %d has the results %v, want one", n, found)
		}
	}
	storetest.Must(t, storetest.Sound(s))
}

func TestPurgeWaitsForReprocessing(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	writeChain(t, s, "stays", "stays", 0)
	writeChain(t, s, "leaves", "leaves", 100)
	storetest.Must(t, chains.On(s).AddRevisit("stays", rows.Revisit{All: true}))
	if purged := depart(t, s, "leaves", "leaves"); len(purged) > 0 {
		t.Errorf("purged %q, want none", purged)
	}
	storetest.Must(t, chains.On(s).RevisitWalked("stays", s.Known("stays").Requests.Number))
	if purged, err := inventory.On(s).Purge(t.Context(), []peer.ID{"leaves"}); err != nil || len(purged) != 1 {
		t.Errorf("after the walk, purged %q with error %v, want the departed publisher", purged, err)
	}
}

// TestDepartedPublisherOfASharedProviderKeepsItsEpoch checks that the ads of a returning publisher are newer than those that the rows of
// the provider still name.
func TestDepartedPublisherOfASharedProviderKeepsItsEpoch(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	writeChain(t, s, "stays", "shared", 0)
	writeChain(t, s, "leaves", "shared", 100)
	if purged := depart(t, s, "leaves"); len(purged) > 0 {
		t.Errorf("purged %q, want none", purged)
	}
	if stays, leaves := storetest.Found(t, s, storetest.MH(0)), storetest.Found(t, s, storetest.MH(100)); len(stays) != 1 || len(leaves) != 0 {
		t.Errorf("the remaining publisher has the results %v, and the removed one %v; want only the former", stays, leaves)
	}
	writeChain(t, s, "leaves", "shared", 100)
	if found := storetest.Found(t, s, storetest.MH(100)); len(found) != 1 {
		t.Errorf("the publisher that has returned has the results %v, want one", found)
	}
}
