package inventory_test

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/inventory"
	"github.com/signpost-index/signpost/store/internal/open"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// writeChain applies ten ads of a new chain. Ad n adds the multihash first+n.
func writeChain(t *testing.T, s *open.Layers, publisher, provider peer.ID, first uint64) {
	t.Helper()
	chain := storetest.NewChain(publisher, provider)
	for n := range uint64(10) {
		storetest.Write(t, s, chain.Next(fmt.Sprint(publisher, n), "m"), storetest.Content, storetest.MH(first+n))
	}
}

// depart removes a publisher, reclaims its space, and returns the publishers that a purge then deletes.
func depart(t *testing.T, s *open.Layers, publisher peer.ID) []peer.ID {
	t.Helper()
	_, _, err := s.Roles.RetirePublisher(publisher, storetest.Time, func(rows.PublisherState) bool { return true })
	storetest.Must(t, err, records.On(s.State).Compact(t.Context()))
	purged, err := inventory.New(s.Reader).Purge(t.Context(), inventory.New(s.Reader).Departed())
	storetest.Must(t, err, storetest.Sound(s.State))
	return purged
}

// keys returns the keys of all rows.
func keys(t *testing.T, s *open.Layers) (all [][]byte) {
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
		if purged := depart(t, s, id); !slices.Equal(purged, []peer.ID{id}) {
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
		if found := storetest.Found(t, s.State, storetest.MH(n)); len(found) != 1 {
			t.Errorf("after a publisher has returned, multihash %d has the results %v, want one", n, found)
		}
	}
	storetest.Must(t, storetest.Sound(s.State))
}

func TestDepartedPublisherOfASharedProviderCanReturn(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	writeChain(t, s, "stays", "shared", 0)
	writeChain(t, s, "leaves", "shared", 100)
	depart(t, s, "leaves")
	stays, leaves := storetest.Found(t, s.State, storetest.MH(0)), storetest.Found(t, s.State, storetest.MH(100))
	if len(stays) != 1 || len(leaves) != 0 {
		t.Errorf("the remaining publisher has the results %v, and the removed one %v; want only the former", stays, leaves)
	}
	writeChain(t, s, "leaves", "shared", 100)
	if found := storetest.Found(t, s.State, storetest.MH(100)); len(found) != 1 {
		t.Errorf("the publisher that has returned has the results %v, want one", found)
	}
}
