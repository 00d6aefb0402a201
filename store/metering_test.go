package store

import (
	"context"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/storetest"
)

// checkMetering compares each provider's metering counts with the results of lookups. It looks up the test multihashes numbered below
// mhs, and the store must contain no others.
func checkMetering(s *Store, mhs int) error {
	got, _, err := s.Metering(context.Background())
	if err != nil {
		return err
	}
	want := make(map[peer.ID]uint64)
	for id := range got {
		want[id] = 0
	}
	for i := range mhs {
		values, err := s.Find(storetest.MH(uint64(i)))
		if err != nil {
			return err
		}
		seen := make(map[peer.ID]bool)
		for _, v := range values {
			if !seen[v.Provider] {
				seen[v.Provider] = true
				want[v.Provider]++
			}
		}
	}
	for id, n := range want {
		if got[id].Multihashes != n {
			return fmt.Errorf("provider %q: metering counts %d multihashes, and lookups find %d", string(id), got[id].Multihashes, n)
		}
	}
	return nil
}

func TestMeteringIgnoresRepeatedAndRemovedMultihashes(t *testing.T) {
	s := openTest(t, vfs.NewMem())
	c := storetest.NewChain("publisher", "provider")
	for _, metadata := range []string{"first", "second", "first"} {
		write(t, s, c.Next("updated", metadata), storetest.Content, storetest.MHs(0, 100)...)
	}
	write(t, s, c.Next("updated", "third"), storetest.Content, storetest.MHs(50, 100)...)
	write(t, s, c.Next("removed", "m"), storetest.Content, storetest.MHs(100, 100)...)
	write(t, s, c.Next("removed", ""), storetest.Removal)
	got, all, err := s.Metering(t.Context())
	storetest.Must(t, err)
	if want := (Count{Multihashes: 150, Slots: 150}); all != 150 || got["provider"] != want {
		t.Errorf("got %v and a total of %d, want %v and 150", got["provider"], all, want)
	}
}
