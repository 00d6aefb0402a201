package integrity_test

import (
	"math"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// This test restores lost multihashes from a source store to a target store, which lacks the second multihash of each context. After the
// target's chain position is recorded in bounds, the target removes two contexts, and one of them is advertised again. Restore must copy
// multihashes only for the context that was never removed.
func TestRestoreBringsBackNoRemovedContent(t *testing.T) {
	source, target := storetest.Open(t, vfs.NewMem()), storetest.Open(t, vfs.NewMem())
	chain := storetest.NewChain("publisher", "provider")
	contexts := []string{"kept", "removed", "advertised again"}
	for n, name := range contexts {
		ad := chain.Next(name, "m")
		storetest.Write(t, source, ad, storetest.Content, storetest.MHs(2*uint64(n), 2)...)
		storetest.Write(t, target, ad, storetest.Content, storetest.MH(2*uint64(n)))
	}
	bounds := map[peer.ID]uint64{chain.Publisher: uint64(chain.Last.Pos)}
	storetest.Write(t, target, chain.Next("removed", ""), storetest.Removal)
	storetest.Write(t, target, chain.Next("advertised again", ""), storetest.Removal)
	storetest.Write(t, target, chain.Next("advertised again", "m"), storetest.Content, storetest.MH(100))

	everything := []store.Span{{0, math.MaxUint64}}
	storetest.Must(t, integrity.On(source).HashesIn(t.Context(), everything, []peer.ID{chain.Publisher}, func(page []store.RecordHashes) error {
		return integrity.On(target).Restore(page, bounds)
	}))
	for n := range uint64(2 * len(contexts)) {
		if got := storetest.Found(t, target, storetest.MH(n)); (len(got) == 1) != (n < 2) {
			t.Errorf("multihash %d of the context %q has the results %v", n, contexts[n/2], got)
		}
	}
}

func TestMarkRestoredKeepsANewerLoss(t *testing.T) {
	s := storetest.Open(t, vfs.NewMem())
	damage := integrity.On(s)
	storetest.Must(t, s.Index.MarkLost())
	first, err := damage.Lost()
	storetest.Must(t, err, s.Index.MarkLost())
	if done, err := damage.MarkRestored(first); done || err != nil || s.Index.LostShare() == 0 {
		t.Fatalf("got %v, %v after a further loss, want false", done, err)
	}
	second, err := damage.Lost()
	storetest.Must(t, err)
	if done, err := damage.MarkRestored(second); !done || err != nil || s.Index.LostShare() > 0 {
		t.Errorf("got %v, %v, want true", done, err)
	}
}
