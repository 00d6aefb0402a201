package merge_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// TestExtraAdsOfRandomReplicas closes a store that has applied random parts of a chain, and lets it read the rest. Another store may
// match its list only if it has applied all advertisements whose content the holder has. A store that had the same progress must match.
func TestExtraAdsOfRandomReplicas(t *testing.T) {
	listed, refused := 0, 0
	for seed := range uint64(60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			chain := randomChain(rand.New(rand.NewPCG(seed, 0)), 20)
			syncedWith := func(stream uint64) *replica {
				r, rng := newReplica(t, chain), rand.New(rand.NewPCG(seed, stream))
				for _, head := range []int{4, 9, 14} {
					r.syncPartly(rng, head)
				}
				return r
			}
			holder, twin, other := syncedWith(1), syncedWith(1), syncedWith(2)
			_, err := holder.CloseRoles([]peer.ID{publisher}, testTime)
			holder.must(err)
			list, ok := holder.extraAds()
			if !ok {
				return // it has no content beyond its ranges
			}
			listed++
			if !twin.hasExtraAds(list) {
				t.Error("a store with the same progress does not match the list")
			}

			holder.syncFully()
			list, ok = holder.extraAds()
			if !ok {
				t.Fatal("the holder has no list after its checkpoint has advanced")
			}
			if other.hasExtraAds(list) {
				applied := other.applied()
				for index := range holder.content() {
					if !applied[index] {
						t.Errorf("a store matches the list without ad %d", index)
					}
				}
			} else {
				refused++
			}
			other.syncFully()
			if !other.hasExtraAds(list) {
				t.Error("a complete store does not match the list")
			}
		})
	}
	if refused < 5 || listed-refused < 5 {
		t.Errorf("%d of %d lists were not matched, want at least 5 of each outcome", refused, listed)
	}
}

func (r *replica) extraAds() (store.ExtraAds, bool) {
	lists, err := r.Store.Merger.ListExtraAds(r.t.Context(), []peer.ID{publisher}, func() error { return nil })
	r.must(err)
	list, ok := lists[publisher]
	return list, ok
}

func (r *replica) hasExtraAds(list store.ExtraAds) bool {
	has, err := r.Store.Merger.HasExtraAds(publisher, list)
	r.must(err)
	return has
}
