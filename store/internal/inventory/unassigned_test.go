package inventory_test

import (
	"fmt"
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/inventory"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// TestReportDoesNotReadAllTombstones counts allocations, because each record that is read needs some.
func TestReportDoesNotReadAllTombstones(t *testing.T) {
	work := func(tombstones int) float64 {
		s := storetest.Open(t, vfs.NewMem())
		chain := storetest.NewChain("publisher", "provider")
		chain.Next("pending", "m") // the store remembers the removals beyond its checkpoint
		for n := range tombstones {
			storetest.Write(t, s, chain.Next(fmt.Sprint(n), ""), storetest.Removal)
		}
		least := math.Inf(1)
		for range 10 { // background tasks allocate too
			least = min(least, testing.AllocsPerRun(5, func() {
				_, err := inventory.On(s).Unassigned(t.Context(), func(peer.ID) bool { return true })
				storetest.Must(t, err)
			}))
		}
		return least
	}
	if few, many := work(100), work(1000); many > 2*few {
		t.Errorf("got %v allocations with 1,000 tombstones, want at most twice the %v with 100", many, few)
	}
}
