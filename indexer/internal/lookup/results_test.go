package lookup

import (
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

// TestExpansionFollowsTheContract checks the expansion of results against the Extended Providers section of the IPNI specification.
func TestExpansionFollowsTheContract(t *testing.T) {
	main, x1, x2 := peer.ID("main"), peer.ID("x1"), peer.ID("x2")
	v := store.Value{Provider: main, ContextID: []byte("c"), Metadata: []byte("md")}
	set := func(override bool, xs ...store.ExtendedProvider) *store.ExtendedSet {
		return &store.ExtendedSet{Override: override, Providers: xs}
	}
	own := store.ExtendedProvider{ID: main}
	tests := []struct {
		name              string
		chain, contextual *store.ExtendedSet
		want              []string
	}{
		{"none", nil, nil, []string{"main/md"}},
		{"chain level, metadata inherited", set(false, own, store.ExtendedProvider{ID: x1}), nil, []string{"main/md", "x1/md"}},
		{"own metadata is shown", nil, set(false, own, store.ExtendedProvider{ID: x1, Metadata: []byte("o")}), []string{"main/md", "x1/o"}},
		{"the provider again with other metadata", nil, set(false, store.ExtendedProvider{ID: main, Metadata: []byte("o")}), []string{"main/md", "main/o"}},
		{"the provider again with the same metadata", nil, set(false, store.ExtendedProvider{ID: main, Metadata: []byte("md")}), []string{"main/md"}},
		{"context first, then chain", set(false, store.ExtendedProvider{ID: x2}), set(false, store.ExtendedProvider{ID: x1}), []string{"main/md", "x1/md", "x2/md"}},
		{"override hides the chain level", set(false, store.ExtendedProvider{ID: x2}), set(true, store.ExtendedProvider{ID: x1}), []string{"main/md", "x1/md"}},
		{"an empty override hides it too", set(false, store.ExtendedProvider{ID: x2}), set(true), []string{"main/md"}},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			var got []string
			info := &peer.AddrInfo{ID: v.Provider}
			chain, contextual := parseExtended(tc.chain, httpath.Parse), parseExtended(tc.contextual, httpath.Parse)
			for _, r := range expand(nil, &v, info, chain, contextual, logsID{}) {
				got = append(got, string(r.Provider.ID)+"/"+string(r.Metadata))
			}
			if diff := cmp.Diff(tc.want, got); diff != "" {
				t.Error(diff)
			}
		})
	}
}
