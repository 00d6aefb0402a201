package indexer

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/selection"
	"github.com/signpost-index/signpost/internal/features/relay"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
	"github.com/signpost-index/signpost/store"
)

var (
	bitswapMetadata = []byte{0x80, 0x12}
	gatewayMetadata = []byte{0xa0, 0x12, 0}
)

// graphsyncMetadata returns the metadata of a verified deal for the n-th piece.
func graphsyncMetadata(n int) []byte {
	md := []byte("\x90\x12\xa3\x68PieceCID\xd8\x2a\x58\x28\x00\x01\x81\xe2\x03\x92\x20\x20")
	md = append(md, digest(fmt.Sprint("piece ", n))[2:]...)
	return append(md, "\x6cVerifiedDeal\xf5\x6dFastRetrieval\xf5"...)
}

// openIdle opens an indexer that does not run, so that a test can write to its store.
func openIdle(t testing.TB) *Indexer {
	t.Helper()
	ix, err := Open(Config{DataDir: t.TempDir(), Key: newKey(t), FreezePercent: -1, AllowPrivate: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ix.Close() })
	return ix
}

// storedChain writes the ads of one publisher directly to the store.
type storedChain struct {
	t                   testing.TB
	ix                  *Indexer
	publisher, provider peer.ID
	addrs               []string
	head                cid.Cid
}

func newStoredChain(t testing.TB, ix *Indexer, name string) *storedChain {
	id := peer.ID(digest(name))
	return &storedChain{t: t, ix: ix, publisher: id, provider: id, addrs: []string{"/dns4/" + name + ".example.org/tcp/443/https"}}
}

// write applies the next ad.
func (c *storedChain) write(kind facts.Kind, context string, md []byte, extended *store.ExtendedSet, mhs ...multihash.Multihash) {
	c.t.Helper()
	chain := storefill.Chain{Publisher: c.publisher, Provider: c.provider, Addrs: c.addrs, Head: c.head}
	ad := chain.Next(kind, context, string(md))
	if extended != nil {
		ad.Extension = &facts.Extension{Override: extended.Override}
		for _, p := range extended.Providers {
			ad.Extension.Providers = append(ad.Extension.Providers, facts.ExtendedProvider(p))
		}
	}
	c.head = ad.CID
	if err := storefill.Apply(c.ix.store.Reader, c.publisher, ad, mhs...); err != nil {
		c.t.Fatal(err)
	}
}

// selectResults returns the answer that a handler would send.
func selectResults(t testing.TB, ix *Indexer, mh multihash.Multihash, q selection.Query) ([]find.ProviderResult, selection.Omitted) {
	t.Helper()
	var results []find.ProviderResult
	omitted, err := find.SourceOf(ix.Finder()).Select(t.Context(), mh, q, func(r find.ProviderResult) bool {
		results = append(results, r)
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	results, notChosen := selection.Choose(results, q)
	return results, max(omitted, notChosen)
}

// modelRecord is a record that contains the popular multihash.
type modelRecord struct {
	chain    *storedChain
	context  string
	metadata []byte
	height   uint64
	extended *store.ExtendedSet
}

// popularModel lists all records of one multihash.
type popularModel struct {
	records  []*modelRecord
	addrs    map[peer.ID][]string
	extended map[peer.ID]*store.ExtendedSet
	hidden   map[peer.ID]bool
	failing  map[peer.ID]bool
}

// results returns every visible result.
func (m *popularModel) results() []find.ProviderResult {
	var results []find.ProviderResult
	for _, r := range m.records {
		provider := r.chain.provider
		if m.hidden[provider] {
			continue
		}
		peers := []store.ExtendedProvider{{ID: provider, Addrs: m.addrs[provider]}}
		if r.extended != nil {
			peers = append(peers, r.extended.Providers...)
		}
		if set := m.extended[provider]; set != nil && (r.extended == nil || !r.extended.Override) {
			peers = append(peers, set.Providers...)
		}
		for _, p := range peers {
			if p.Metadata == nil {
				p.Metadata = r.metadata
			}
			results = append(results, find.ProviderResult{
				ContextID: []byte(r.context), Metadata: p.Metadata, Provider: &peer.AddrInfo{ID: p.ID, Addrs: httpath.Parse(p.Addrs)},
				Position: find.Position{Height: r.height}, Unreachable: m.failing[provider],
			})
		}
	}
	return results
}

func sameResult(a, b find.ProviderResult) bool {
	return a.Provider.ID == b.Provider.ID && slices.Equal(a.ContextID, b.ContextID) && slices.Equal(a.Metadata, b.Metadata) &&
		a.Position.Height == b.Position.Height && a.Unreachable == b.Unreachable && a.Provider.Addrs[0].Equal(b.Provider.Addrs[0])
}

// TestPopularSelectionMatchesModel compares the results for a multihash with many records against a model. The model lists all of the
// records, and then selects among them.
func TestPopularSelectionMatchesModel(t *testing.T) {
	t.Parallel()
	seed := seedtest.Seed(t)
	rng := rand.New(rand.NewPCG(seed, 1))
	ix, mh := openIdle(t), digest("popular")
	model := &popularModel{
		addrs: map[peer.ID][]string{}, extended: map[peer.ID]*store.ExtendedSet{}, hidden: map[peer.ID]bool{}, failing: map[peer.ID]bool{},
	}

	randomMetadata := func() []byte {
		piece := graphsyncMetadata(rng.IntN(40))
		return [][]byte{piece, piece, piece, bitswapMetadata, gatewayMetadata, append(piece, gatewayMetadata...), {0xff}}[rng.IntN(7)]
	}
	var peers []peer.ID
	for i := range 4 {
		peers = append(peers, peer.ID(digest(fmt.Sprint("extended ", i))))
	}
	randomSet := func() *store.ExtendedSet {
		n := rng.IntN(4)
		x := store.ExtendedProvider{ID: peers[n], Addrs: []string{fmt.Sprintf("/ip4/1.2.3.%d/tcp/4001", n)}}
		if rng.IntN(2) == 0 {
			x.Metadata = []byte{0xb0, 0x12, 0}
		}
		return &store.ExtendedSet{Override: rng.IntN(2) == 0, Providers: []store.ExtendedProvider{x}}
	}
	var chains []*storedChain
	for i := range 8 {
		c := newStoredChain(t, ix, fmt.Sprint("provider", i))
		if i%3 == 1 {
			model.extended[c.provider] = randomSet()
		}
		c.write(facts.Neutral, "", nil, model.extended[c.provider])
		ix.liveness.Reached(c.publisher, nil)
		model.addrs[c.provider] = c.addrs
		chains = append(chains, c)
		peers = append(peers, c.provider)
	}
	heightOf := func(r *modelRecord) uint64 { // from a multihash that only this record has
		values, err := ix.store.Find(digest(r.context))
		succeed(t, err)
		return uint64(values[0].Pos)
	}
	add := func(c *storedChain) {
		r := &modelRecord{chain: c, context: fmt.Sprint(rng.Uint64()), metadata: randomMetadata()}
		if rng.IntN(40) == 0 {
			r.extended = randomSet()
		}
		c.write(facts.Addition, r.context, r.metadata, r.extended, mh, digest(r.context))
		r.height = heightOf(r)
		model.records = append(model.records, r)
	}
	for range store.MaxFew + 50 {
		add(chains[rng.IntN(2)*rng.IntN(len(chains))])
	}

	for step := range slowtest.Size(100, 300) {
		c, n := chains[rng.IntN(len(chains))], rng.IntN(len(model.records))
		switch r := model.records[n]; rng.IntN(8) {
		case 0:
			r.chain.write(facts.Removal, r.context, nil, nil)
			model.records = slices.Delete(model.records, n, n+1)
		case 1:
			r.metadata = randomMetadata()
			r.chain.write(facts.Update, r.context, r.metadata, nil)
			r.height = heightOf(r)
		case 2:
			model.hidden[c.provider] = rng.IntN(3) == 0
			err := ix.policy.SetAllowed(c.provider, !model.hidden[c.provider])
			if err != nil {
				t.Fatal(err)
			}
		case 3:
			model.failing[c.provider] = rng.IntN(2) == 0
			ix.liveness.Reached(c.publisher, map[bool]error{true: errors.New("no response")}[model.failing[c.provider]])
		case 4:
			c.addrs = []string{[]string{"/ip4/10.0.0.1/tcp/1", "/ip4/1.1.1.1/udp/1/quic-v1", "/dns4/example.org/tcp/443/https"}[rng.IntN(3)]}
			c.write(facts.Neutral, "", nil, nil)
			model.addrs[c.provider] = c.addrs
		default:
			add(c)
		}

		q := selection.Query{Limit: []int{0, 1, 5, 20, 100}[rng.IntN(5)], Distinct: rng.IntN(3) == 0, Seed: rng.Uint64() | 1}
		switch rng.IntN(8) {
		case 0:
			q.Provider = peers[rng.IntN(len(peers))]
		case 1:
			q.Except = []peer.ID{chains[0].provider, peers[rng.IntN(len(peers))]}
		case 2:
			q.MaxProviders = 1 + rng.IntN(10)
		case 3:
			q.Filter.Protocols = []string{"transport-ipfs-gateway-http", "unknown"}
		case 4:
			q.Filter.Addrs = []string{"tcp", "!https"}
		case 5:
			for range 5 {
				q.Contexts = append(q.Contexts, []byte(model.records[rng.IntN(len(model.records))].context))
			}
		}
		want, wantOmitted := selection.Choose(model.results(), q)
		got, omitted := selectResults(t, ix, mh, q)
		if !slices.EqualFunc(got, want, sameResult) || omitted != wantOmitted {
			t.Fatalf("step %d, query %+v:\ngot  %d results, omitted %d: %v\nwant %d results, omitted %d: %v",
				step, q, len(got), omitted, got[:min(len(got), 10)], len(want), wantOmitted, want[:min(len(want), 10)])
		}
	}
}

// One provider has more records than a lookup can return. The results must still include the other provider, the extended provider of the
// oldest record, and the record that was written through the relay.
func TestPopularKeepsEveryProviderBeyondLimit(t *testing.T) {
	slowtest.Mark(t)
	t.Parallel()
	ix, mh := openIdle(t), digest("popular")
	large, small := newStoredChain(t, ix, "large"), newStoredChain(t, ix, "small")
	extended, relayed := peer.ID(digest("extended")), peer.ID(digest("relayed"))
	large.write(facts.Addition, "oldest", bitswapMetadata, &store.ExtendedSet{Providers: []store.ExtendedProvider{{ID: extended}}}, mh)
	for i := range selection.MaxLimit {
		large.write(facts.Addition, fmt.Sprint(i), bitswapMetadata, nil, mh)
	}
	small.write(facts.Addition, "newest", bitswapMetadata, nil, mh)
	if err := ix.newRelayStore().Put(t.Context(), relay.Value{Provider: relayed, Metadata: bitswapMetadata}, []multihash.Multihash{mh}); err != nil {
		t.Fatal(err)
	}
	check := func(wantOmitted selection.Omitted, want ...peer.ID) {
		t.Helper()
		results, omitted := selectResults(t, ix, mh, selection.Query{})
		for _, id := range want {
			if !slices.ContainsFunc(results[:min(len(results), len(want))], func(r find.ProviderResult) bool { return r.Provider.ID == id }) {
				t.Errorf("provider %s is not among the first %d of %d results", id, len(want), len(results))
			}
		}
		if omitted != wantOmitted {
			t.Errorf("omitted is %d, want %d", omitted, wantOmitted)
		}
	}
	check(selection.Truncated, large.provider, small.provider, extended, relayed)
	if values, err := ix.newRelayStore().Find(t.Context(), mh); err != nil || len(values) != 1 || values[0].Provider != relayed {
		t.Errorf("the relay found %v, %v; want the relayed record", values, err)
	}
	if err := ix.policy.SetAllowed(large.provider, false); err != nil {
		t.Fatal(err)
	}
	check(selection.Nothing, small.provider, relayed)
}

// BenchmarkPopular measures the Finder without the HTTP layer. In the sub-benchmarks named "first", each lookup starts with empty
// caches of summaries and providers.
func BenchmarkPopular(b *testing.B) {
	ix := openIdle(b)
	large := newStoredChain(b, ix, "large")
	for i := range 100_000 {
		mhs := []multihash.Multihash{digest("100000-records")}
		if i%100 == 0 { // spread these records out, so that each is in a different block of the row database
			mhs = append(mhs, digest("1000-scattered-records"))
		}
		large.write(facts.Addition, string(digest(fmt.Sprint(i))), graphsyncMetadata(i), nil, mhs...)
	}
	for i := range 2000 {
		newStoredChain(b, ix, fmt.Sprint("provider", i)).write(facts.Addition, "a", graphsyncMetadata(i), nil, digest("2000-providers"))
	}
	routing := selection.Query{Limit: 600, MaxProviders: 200, Distinct: true, Seed: 1}
	for _, state := range []string{"ingested", "compacted"} {
		for _, key := range []string{"100000-records", "1000-scattered-records", "2000-providers"} {
			mh := digest(key)
			source := find.SourceOf(ix.Finder())
			run := func(name string, q selection.Query, prepare func()) {
				b.Run(state+"/"+key+"/"+name, func(b *testing.B) {
					for b.Loop() {
						prepare()
						_, err := source.Select(b.Context(), mh, q, func(find.ProviderResult) bool { return true })
						if err != nil {
							b.Fatal(err)
						}
					}
				})
			}
			run("first", routing, func() {
				ix.finder = ix.newFinder()
			})
			run("repeated", routing, func() {})
			run("in-full", selection.Query{Seed: 1}, func() {})
			c := newStoredChain(b, ix, state+key)
			run("after-ad", routing, func() { c.write(facts.Addition, c.head.String(), bitswapMetadata, nil, mh) })
		}
		if err := ix.store.Compact(b.Context()); err != nil {
			b.Fatal(err)
		}
	}
}

// An extended provider keeps its rank if a newer record with the same metadata comes from an unreachable publisher.
func TestPopularRankSurvivesUnreachableDuplicate(t *testing.T) {
	t.Parallel()
	result := func(provider peer.ID, md []byte, height uint64, unreachable bool) find.ProviderResult {
		return find.ProviderResult{
			Provider: &peer.AddrInfo{ID: provider}, Metadata: md, Position: find.Position{Height: height}, Unreachable: unreachable,
		}
	}
	results := []find.ProviderResult{
		result("other", bitswapMetadata, 1, true),
		result("extended", bitswapMetadata, 1, false),
		result("extended", bitswapMetadata, 2, true),
	}
	got, _ := selection.Choose(results, selection.Query{Limit: 1, Distinct: true})
	if len(got) != 1 || got[0].Provider.ID != "extended" || got[0].Unreachable {
		t.Errorf("got %v, want the reachable record of the extended provider", got)
	}
}
