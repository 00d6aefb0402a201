package indexer

import (
	"crypto/sha256"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// author is a test publisher whose contexts have ten multihashes each.
type author struct {
	t        *testing.T
	key      crypto.PrivKey
	mem      *ipnihttp.Memory
	info     peer.AddrInfo
	provider peer.ID // the provider of its ads; the publisher itself unless a test changes it
	head     cid.Cid
	ads      []cid.Cid
	away     atomic.Bool // if set, the publisher aborts all requests
	lost     sync.Map    // CIDs for which the publisher responds with 404
}

func newAuthor(t *testing.T) *author {
	t.Helper()
	a := &author{t: t, key: newKey(t)}
	a.mem = ipnihttp.NewMemory(a.key, gossip.DefaultTopic)
	chain := ipnihttp.NewHandler(a.mem)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a.away.Load() {
			panic(http.ErrAbortHandler)
		}
		if _, lost := a.lost.Load(path.Base(r.URL.Path)); lost {
			http.NotFound(w, r)
			return
		}
		chain.ServeHTTP(w, r)
	}))
	t.Cleanup(srv.Close)
	u, err := url.Parse(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	addr, err := ipnihttp.FromURL(u)
	if err != nil {
		t.Fatal(err)
	}
	a.info = peer.AddrInfo{ID: a.mem.ID(), Addrs: []multiaddr.Multiaddr{addr}}
	a.provider = a.info.ID
	return a
}

// mhsOf returns the multihashes of a context.
func mhsOf(context string) (mhs []multihash.Multihash) {
	for n := range 10 {
		sum := sha256.Sum256(fmt.Append(nil, context, n))
		mh, _ := multihash.Encode(sum[:], multihash.SHA2_256)
		mhs = append(mhs, mh)
	}
	return mhs
}

// publish appends an ad that adds the content of a context, or removes the context if metadata is empty.
func (a *author) publish(context, metadata string) {
	a.t.Helper()
	ad := schema.Advertisement{
		Provider: a.provider.String(), Addresses: []string{"/ip4/192.0.2.1/tcp/4001"}, PreviousID: a.head,
		ContextID: []byte(context), Entries: schema.NoEntries, IsRm: metadata == "",
	}
	if metadata != "" {
		chunk, err := (&schema.EntryChunk{Entries: mhsOf(context)}).Encode(schema.DagJSON)
		if err != nil {
			a.t.Fatal(err)
		}
		ad.Entries, ad.Metadata = a.mem.Put(chunk, schema.DagJSON), []byte(metadata)
	}
	if err := ad.Sign(a.key); err != nil {
		a.t.Fatal(err)
	}
	b, err := ad.Encode(schema.DagJSON)
	if err != nil {
		a.t.Fatal(err)
	}
	a.head = a.mem.Put(b, schema.DagJSON)
	a.ads = append(a.ads, a.head)
	if err := a.mem.SetHead(a.head); err != nil {
		a.t.Fatal(err)
	}
}

// index announces the head to the nodes, and waits until they have durably indexed it.
func (a *author) index(nodes ...*node) {
	a.t.Helper()
	for _, n := range nodes {
		announce := message.Announce{Head: a.head, Publisher: a.info}
		if err := message.NewSender(http.DefaultClient).Send(a.t.Context(), n.ingest, announce); err != nil {
			a.t.Fatal(err)
		}
		n.eventually("the head is indexed", func() bool { return n.ix.store.DurableProgressSummary(a.info.ID).Mark.Ad == a.head })
	}
}

// inOnePool starts n nodes that share an index secret and a pool map.
func inOnePool(t *testing.T, n int, options ...func(*Config)) (nodes []*node) {
	t.Helper()
	log := slog.New(slog.NewTextHandler(t.Output(), &slog.HandlerOptions{Level: slog.LevelWarn}))
	for range n {
		nodes = append(nodes, startNode(t, func(c *Config) {
			pooled(c)
			c.IndexSecret, c.Logger = []byte("of this pool"), log
			for _, option := range options {
				option(c)
			}
		}))
	}
	meet(t, 1, nodes...)
	return nodes
}

// meet makes the nodes known to each other by sending each a pool map that lists all of them, as the assigner would.
func meet(t *testing.T, version uint64, nodes ...*node) {
	t.Helper()
	m := admin.PoolMap{Version: version}
	for _, n := range nodes {
		one := admin.MappedMember{ID: n.ix.id, Admin: n.admin, Find: n.find}
		for _, a := range n.ix.store.Assignments() {
			one.Publishers = append(one.Publishers, admin.MappedPublisher{Publisher: a.Publisher})
		}
		m.Members = append(m.Members, one)
	}
	for _, n := range nodes {
		if err := n.roleClient().SetPoolMap(t.Context(), m); err != nil {
			t.Fatal(err)
		}
	}
}

// wantFound looks up all multihashes of the given contexts, and compares the contexts that are found, and their metadata, with want.
func (n *node) wantFound(want map[string]string, contexts ...string) {
	n.t.Helper()
	got := make(map[string]string)
	for _, context := range contexts {
		for _, mh := range mhsOf(context) {
			for r, err := range n.ix.Finder().Find(n.t.Context(), mh) {
				if err != nil {
					n.t.Fatal(err)
				}
				got[context] = string(r.Metadata)
			}
			if want[context] != "" && got[context] == "" {
				n.t.Errorf("a multihash of %s is missing", context)
			}
		}
	}
	if diff := cmp.Diff(want, got); diff != "" {
		n.t.Errorf("found (-want +got):\n%s", diff)
	}
}

// handOff freezes the node, and makes another one continue a chain from its checkpoint, as storetheindex's assigner would.
func (from *node) handOff(to *node, publisher peer.ID) error {
	from.t.Helper()
	succeed(from.t, from.ix.Admin().Freeze(from.t.Context()))
	return to.roleClient().Handoff(from.t.Context(), publisher, admin.Handoff{FrozenID: from.ix.id, FrozenURL: from.find})
}

// stopStoring makes the node a holder of a publisher, as a full member of a pool that follows another index does.
func (n *node) stopStoring(publisher peer.ID) error {
	return n.ix.store.CloseRoles([]peer.ID{publisher}, time.Now())
}

func wantAll(t *testing.T, out []admin.Outcome, err error) {
	t.Helper()
	if err != nil || slices.ContainsFunc(out, func(o admin.Outcome) bool { return o.Error != "" }) {
		t.Fatalf("%+v, %v", out, err)
	}
}
