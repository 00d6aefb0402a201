package indexer

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// newRevised returns a chain in which each ad changes the metadata of one context, and every second ad also changes that of its
// extended provider. The first ad contains mh.
func newRevised(t *testing.T, mh multihash.Multihash) (g *growing, main, extended peer.ID) {
	t.Helper()
	key, xkey := newKey(t), newKey(t)
	mem := ipnihttp.NewMemory(key, "")
	extended, err := peer.IDFromPrivateKey(xkey)
	if err != nil {
		t.Fatal(err)
	}
	g = &growing{t: t, mem: mem}
	chunk, err := (&schema.EntryChunk{Entries: []multihash.Multihash{mh}}).Encode(schema.DagJSON)
	if err != nil {
		t.Fatal(err)
	}
	head, entries := cid.Undef, mem.Put(chunk, schema.DagJSON)
	for n := range 6 {
		ad := schema.Advertisement{PreviousID: head, Provider: mem.ID().String(), Addresses: []string{"/ip4/203.0.113.1/tcp/1"},
			Entries: entries, ContextID: []byte("ctx"), Metadata: fmt.Appendf(nil, "main %d", n)}
		if n%2 == 1 {
			ad.ExtendedProvider = &schema.ExtendedProvider{Providers: []schema.Provider{
				{ID: extended.String(), Addresses: []string{"/ip4/203.0.113.2/tcp/2"}, Metadata: fmt.Appendf(nil, "extended %d", n)},
				{ID: mem.ID().String(), Addresses: []string{"/ip4/203.0.113.1/tcp/1"}},
			}}
		}
		err := ad.Sign(key)
		if ad.ExtendedProvider != nil {
			err = ad.SignWithExtended(key, func(string) (crypto.PrivKey, error) { return xkey, nil })
		}
		if err != nil {
			t.Fatal(err)
		}
		block, err := ad.Encode(schema.DagJSON)
		if err != nil {
			t.Fatal(err)
		}
		head, entries = mem.Put(block, schema.DagJSON), schema.NoEntries
		g.ads = append(g.ads, head)
	}
	if err := mem.SetHead(g.ads[0]); err != nil {
		t.Fatal(err)
	}
	g.info = serveChain(t, mem)
	return g, mem.ID(), extended
}

// results returns the node's lookup results as a frontend receives them.
func (n *node) results(mh multihash.Multihash) (results []find.ProviderResult) {
	n.t.Helper()
	client, err := find.NewClient(n.find, nil)
	if err != nil {
		n.t.Fatal(err)
	}
	defer client.Close()
	for r, err := range client.Find(n.t.Context(), mh) {
		if err != nil {
			n.t.Fatal(err)
		}
		results = append(results, r)
	}
	return results
}

// TestPositionsPreferNewerNode merges the outdated results of one member of a pool with the current ones of another. The outdated version
// of a record must be dropped. The results of an indexer that reads the chain independently must be kept, because they are not comparable.
func TestPositionsPreferNewerNode(t *testing.T) {
	t.Parallel()
	mh := digest("revised")
	g, main, extended := newRevised(t, mh)
	members, independent := inOnePool(t, 2), startNode(t, nil)
	for _, n := range members {
		out, err := n.roleClient().Open(t.Context(), []peer.ID{g.info.ID})
		wantDone(t, out, err)
	}
	texts := func(results []find.ProviderResult) (all []string) {
		for _, r := range results {
			all = append(all, fmt.Sprintf("%s: %s", map[peer.ID]string{main: "main", extended: "extended"}[r.Provider.ID], r.Metadata))
		}
		slices.Sort(all)
		return all
	}
	// resultsAt returns the results of each member once it has applied the n-th ad, and checks that they have the same positions.
	resultsAt := func(n int) (results [2][]find.ProviderResult, want []string) {
		g.grow(n, members...)
		want = []string{fmt.Sprint("extended: extended ", n), fmt.Sprint("main: main ", n)}
		for i, member := range members {
			member.eventually("lookups return the new metadata", func() bool {
				results[i] = member.results(mh)
				return slices.Equal(texts(results[i]), want)
			})
		}
		for i, r := range results[0] {
			if other := results[1][i].Position; r.Position.Height == 0 || r.Position != other {
				t.Errorf("the members report the positions %v and %v for %q, want the same known one", r.Position, other, r.Metadata)
			}
		}
		return results, want
	}
	behind, _ := resultsAt(3)
	g.grow(3, independent)
	ahead, want := resultsAt(5)
	for _, all := range [][]find.ProviderResult{slices.Concat(behind[0], ahead[1]), slices.Concat(ahead[0], behind[1])} {
		if diff := cmp.Diff(want, texts(find.Merge(all))); diff != "" {
			t.Errorf("together (-want +got)\n%s", diff)
		}
	}
	if got := texts(find.Merge(slices.Concat(independent.results(mh), ahead[0]))); len(got) != 4 {
		t.Errorf("beside an independent indexer: got %v, want all results", got)
	}

	// A client that does not ask for positions (the version of each result) must not get them.
	_, _, body := independent.call(http.MethodGet, independent.find+"/multihash/"+mh.B58String(), "")
	var response find.Response
	if err := json.Unmarshal([]byte(body), &response); err != nil || len(response.MultihashResults) != 1 {
		t.Fatalf("%s: %v", body, err)
	}
	for _, r := range response.MultihashResults[0].ProviderResults {
		if r.Position != (find.Position{}) {
			t.Errorf("a position for everybody: %s", body)
		}
	}
}
