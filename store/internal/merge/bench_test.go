package merge_test

import (
	"fmt"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store"
)

// BenchmarkMergeOfOneAd measures both sides of a merge, beside the records of another publisher.
func BenchmarkMergeOfOneAd(b *testing.B) {
	for _, records := range []int{20_000, 200_000} {
		b.Run(fmt.Sprint(records), func(b *testing.B) {
			var changes []change
			for n := range b.N + 1 {
				changes = append(changes, change{add, n})
			}
			chain := newChain(changes...)
			source, target := newReplica(b, chain), newReplica(b, chain)
			for _, r := range []*replica{source, target} {
				r.addUnrelated(records)
				r.syncTo(0)
				r.must(r.Compact(b.Context()))
			}
			b.ResetTimer()
			for n := range b.N {
				source.syncTo(n + 1)
				target.merge(source, true)
			}
			b.StopTimer()
			if target.loaded < b.N {
				b.Errorf("the merges have loaded %d postings, want at least %d", target.loaded, b.N)
			}
			b.ReportMetric(float64(b.Elapsed())/float64(b.N*records), "ns/record")
		})
	}
}

// addUnrelated applies ads of another publisher, each with its own context and one multihash.
func (r *replica) addUnrelated(ads int) {
	other := peer.ID(hashOf("another publisher"))
	var ref store.AdRef
	for n := range ads {
		ref = store.AdRef{Ad: cidOf(fmt.Sprint("unrelated ad ", n)), Prev: ref.Ad, Pos: ref.Pos + 1}
		w, err := r.Begin(store.Ad{AdRef: ref, Publisher: other, Provider: other, ContextID: ref.Ad.Bytes(), Metadata: []byte{0}})
		r.must(err)
		r.must(w.Put([]multihash.Multihash{ref.Ad.Hash()}))
		_, err = w.Commit(store.Effect{Kind: add, Verdict: store.Applied})
		r.must(err)
	}
}
