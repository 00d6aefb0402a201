package indexer

import (
	"bytes"
	"crypto/sha256"
	"encoding/gob"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/backfill"
	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/store"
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
	ad := schema.Advertisement{Provider: a.provider.String(), Addresses: []string{"/ip4/192.0.2.1/tcp/4001"}, PreviousID: a.head, ContextID: []byte(context), Entries: schema.NoEntries, IsRm: metadata == ""}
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
		if err := message.NewSender(http.DefaultClient).Send(a.t.Context(), n.ingest, message.Announce{Head: a.head, Publisher: a.info}); err != nil {
			a.t.Fatal(err)
		}
		n.eventually("the head is indexed", func() bool { return n.ix.store.DurableProgress(a.info.ID).Mark.Ad == a.head })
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

// move hands publishers off to another node, and tells that node to backfill, that is, to copy or fetch their older content.
func (from *node) move(to *node, ids ...peer.ID) {
	from.t.Helper()
	from.handOff(to, ids...)
	out, err := to.roleClient().Backfill(from.t.Context(), ids)
	wantAll(from.t, out, err)
}

// handOff makes the given node the owner of the publishers. Their existing content stays on the previous owner.
func (from *node) handOff(to *node, ids ...peer.ID) {
	from.t.Helper()
	ctx := from.t.Context()
	offers, err := from.roleClient().Close(ctx, ids)
	if err != nil {
		from.t.Fatal(err)
	}
	out, err := to.roleClient().TakeOver(ctx, admin.TakeOver{From: from.ix.id, Offers: offers})
	wantAll(from.t, out, err)
}

func wantAll(t *testing.T, out []admin.Outcome, err error) {
	t.Helper()
	if err != nil || slices.ContainsFunc(out, func(o admin.Outcome) bool { return o.Error != "" }) {
		t.Fatalf("%+v, %v", out, err)
	}
}

// whole waits until the node has durably stored the complete chains of the publishers.
func (n *node) whole(ids ...peer.ID) {
	n.t.Helper()
	n.eventually("it has the whole chains", func() bool {
		return !slices.ContainsFunc(ids, func(id peer.ID) bool {
			st, ok, err := n.ix.store.RoleState(id)
			return err != nil || !ok || st.Filling || !backfill.IsCompleteChain(st.Ranges)
		})
	})
}

// TestCopyNeedsNoPublishers moves content from one node to a second and then to a third, while its publishers are unreachable.
func TestCopyNeedsNoPublishers(t *testing.T) {
	t.Parallel()
	nodes := inOnePool(t, 3)
	var authors []*author
	var ids []peer.ID
	for n := range 3 {
		a := newAuthor(t)
		authors, ids = append(authors, a), append(ids, a.info.ID)
		out, err := nodes[0].roleClient().Open(t.Context(), ids[n:])
		wantAll(t, out, err)
		a.publish(fmt.Sprint("stays ", n), "first")
		a.publish(fmt.Sprint("goes ", n), "first")
		a.publish(fmt.Sprint("stays ", n), "second")
		a.publish(fmt.Sprint("goes ", n), "")
		a.index(nodes[0])
		a.away.Store(true)
	}
	for n, to := range nodes[1:] {
		nodes[n].move(to, ids...)
		to.whole(ids...)
		out, err := nodes[n].roleClient().Release(t.Context(), ids)
		wantAll(t, out, err)
		for n := range authors {
			to.wantFound(map[string]string{fmt.Sprint("stays ", n): "second"}, fmt.Sprint("stays ", n), fmt.Sprint("goes ", n))
			if st, known, err := to.ix.store.AdState(authors[n].ads[0]); err != nil || !known || st.Verdict != store.Applied {
				t.Errorf("state of an old ad: %+v, %v", st, err)
			}
		}
		if st, ok, err := to.ix.store.RoleState(ids[0]); err != nil || !ok || st.Height != 4 {
			t.Errorf("role %+v, %v", st, err)
		}
	}
}

// TestCopyAssemblesRangesFromSeveralNodes builds a complete replica from parts of a chain that are stored on different nodes. A removal
// that only the new owner has seen must take effect on the copied content once the publisher is reachable again.
func TestCopyAssemblesRangesFromSeveralNodes(t *testing.T) {
	t.Parallel()
	nodes := inOnePool(t, 3)
	a := newAuthor(t)
	id := []peer.ID{a.info.ID}
	out, err := nodes[0].roleClient().Open(t.Context(), id)
	wantAll(t, out, err)
	a.publish("one", "1")
	a.publish("old", "1")
	a.index(nodes[0])
	for n, next := range []string{"two", "three"} {
		offers, err := nodes[n].roleClient().Close(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		out, err := nodes[n+1].roleClient().TakeOver(t.Context(), admin.TakeOver{From: nodes[n].ix.id, Offers: offers})
		wantAll(t, out, err)
		a.publish(next, "1")
		a.index(nodes[n+1])
	}
	a.publish("old", "")
	a.index(nodes[2])
	a.away.Store(true)
	out, err = nodes[2].roleClient().Backfill(t.Context(), id)
	wantAll(t, out, err)
	nodes[2].whole(id...)
	nodes[2].wantFound(map[string]string{"one": "1", "two": "1", "three": "1", "old": "1"}, "one", "two", "three", "old")
	a.away.Store(false)
	a.publish("new", "1")
	a.index(nodes[2])
	nodes[2].eventually("nothing is to be followed any more", func() bool {
		_, left, err := nodes[2].ix.store.Revisit(a.info.ID)
		return err == nil && !left
	})
	nodes[2].wantFound(map[string]string{"one": "1", "two": "1", "three": "1", "new": "1"}, "one", "two", "three", "old", "new")
}

// TestCopyAddsReplicaFromOwner checks that an additional replica is copied from a node that remains an owner.
func TestCopyAddsReplicaFromOwner(t *testing.T) {
	t.Parallel()
	nodes := inOnePool(t, 2)
	a := newAuthor(t)
	id := []peer.ID{a.info.ID}
	out, err := nodes[0].roleClient().Open(t.Context(), id)
	wantAll(t, out, err)
	a.publish("one", "1")
	a.publish("two", "1")
	a.index(nodes[0])
	a.away.Store(true)
	meet(t, 2, nodes...)
	for range 2 {
		out, err = nodes[1].roleClient().Open(t.Context(), id)
		wantAll(t, out, err)
	}
	nodes[1].whole(id...)
	nodes[1].wantFound(map[string]string{"one": "1", "two": "1"}, "one", "two")
	if as, ok := nodes[0].ix.store.Assignment(a.info.ID); !ok || as.Role != store.RoleOwner {
		t.Errorf("the first owner: %+v", as)
	}
}

// TestCopyIsNotAffectedByLaterPolicy moves a publisher that advertises for another provider. The new owner refuses the handoff while its
// policy forbids that. If the policy changes only after the handoff, the copy must still include the content, because the new owner then
// reports a complete replica, and the pool may release the source.
func TestCopyIsNotAffectedByLaterPolicy(t *testing.T) {
	t.Parallel()
	source := inOnePool(t, 1)[0]
	target := startNode(t, func(c *Config) { c.AssignedOnly, c.IndexSecret = true, []byte("of this pool") })
	allowOtherPublishers := func(allow bool) {
		if err := target.ix.policy.SetRules(admin.Policy{Allow: true, Publish: allow}); err != nil {
			t.Fatal(err)
		}
	}
	a := newAuthor(t)
	a.provider = newAuthor(t).info.ID
	id := []peer.ID{a.info.ID}
	out, err := source.roleClient().Open(t.Context(), id)
	wantAll(t, out, err)
	a.publish("one", "1")
	a.index(source)
	a.away.Store(true)
	meet(t, 2, source, target)

	offers, err := source.roleClient().Close(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	handoff := admin.TakeOver{From: source.ix.id, Offers: offers}
	out, err = target.roleClient().TakeOver(t.Context(), handoff)
	if err != nil || len(out) != 1 || !strings.Contains(out[0].Error, "may not publish") {
		t.Fatalf("handoff under the strict policy: got %+v, %v; want a refusal", out, err)
	}

	allowOtherPublishers(true)
	out, err = target.roleClient().TakeOver(t.Context(), handoff)
	wantAll(t, out, err)
	allowOtherPublishers(false)
	out, err = target.roleClient().Backfill(t.Context(), id)
	wantAll(t, out, err)
	target.whole(id...)
	target.wantFound(map[string]string{"one": "1"}, "one")
}

// TestCopyUnfinishedDoesNotBlockLaterCopy leaves a copy unfinished, and then removes a provider from the receiving node. A later copy
// must still load that provider's content, because the provider may have returned.
func TestCopyUnfinishedDoesNotBlockLaterCopy(t *testing.T) {
	t.Parallel()
	nodes := inOnePool(t, 2)
	a := newAuthor(t)
	id := []peer.ID{a.info.ID}
	a.publish("one", "1")
	for _, n := range nodes {
		out, err := n.roleClient().Open(t.Context(), id)
		wantAll(t, out, err)
	}
	a.index(nodes...)
	if _, err := nodes[1].ix.store.Bulk.Loader("copy"); err != nil {
		t.Fatal(err)
	}
	if _, err := nodes[1].ix.store.RemoveProvider(a.info.ID); err != nil {
		t.Fatal(err)
	}
	a.publish("two", "1")
	a.index(nodes[0])
	a.away.Store(true)
	out, err := nodes[1].roleClient().Release(t.Context(), id)
	wantAll(t, out, err)
	meet(t, 2, nodes...)
	out, err = nodes[1].roleClient().Open(t.Context(), id)
	wantAll(t, out, err)
	nodes[1].whole(id...)
	nodes[1].wantFound(map[string]string{"one": "1", "two": "1"}, "one", "two")
}

// TestCopyRefillsEmptyNode checks that a node is refilled from a replica after it has lost its disk, including the pool map and
// all addresses, while the publisher is unreachable.
func TestCopyRefillsEmptyNode(t *testing.T) {
	t.Parallel()
	nodes := inOnePool(t, 2)
	a := newAuthor(t)
	id := []peer.ID{a.info.ID}
	for _, n := range nodes {
		out, err := n.roleClient().Open(t.Context(), id)
		wantAll(t, out, err)
	}
	a.publish("one", "1")
	a.publish("two", "1")
	a.index(nodes...)
	a.away.Store(true)
	nodes[1].stop()
	nodes[1] = startNode(t, func(c *Config) { pooled(c); c.IndexSecret, c.Key = []byte("of this pool"), nodes[1].ix.cfg.Key })
	out, err := nodes[1].roleClient().Open(t.Context(), id)
	wantAll(t, out, err)
	meet(t, 2, nodes...)
	nodes[1].eventually("it has all ads", func() bool { return nodes[1].ix.store.DurableProgress(a.info.ID).Mark.Ad == a.head })
	nodes[1].whole(id...)
	nodes[1].wantFound(map[string]string{"one": "1", "two": "1"}, "one", "two")
}

// TestCopyDoesNotCountUntilComplete breaks the connection during every attempt to copy, and then makes the source permanently
// unavailable. The receiving node must not record the ads as applied, or it would never fetch them from the publisher.
func TestCopyDoesNotCountUntilComplete(t *testing.T) {
	t.Parallel()
	nodes := inOnePool(t, 2)
	a := newAuthor(t)
	id := []peer.ID{a.info.ID}
	out, err := nodes[0].roleClient().Open(t.Context(), id)
	wantAll(t, out, err)
	for n := range 20 {
		a.publish(fmt.Sprint(n), "1")
	}
	a.index(nodes[0])
	a.away.Store(true)
	cut, real := make(chan struct{}, 100), nodes[0].find
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		var q copies.Request
		if err != nil || gob.NewDecoder(bytes.NewReader(body)).Decode(&q) != nil {
			panic(http.ErrAbortHandler)
		}
		req, _ := http.NewRequestWithContext(r.Context(), r.Method, real+r.URL.Path, bytes.NewReader(body))
		req.Header = r.Header
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		defer resp.Body.Close()
		b, _ := io.ReadAll(resp.Body)
		if q.Ask {
			_, _ = w.Write(b)
			return
		}
		_, _ = w.Write(b[:len(b)/2])
		_ = http.NewResponseController(w).Flush()
		cut <- struct{}{}
		panic(http.ErrAbortHandler)
	}))
	t.Cleanup(srv.Close)
	nodes[0].find = srv.URL
	meet(t, 2, nodes...)
	nodes[0].move(nodes[1], id...)
	<-cut
	<-cut
	if st, known, err := nodes[1].ix.store.AdState(a.ads[0]); err != nil || known {
		t.Errorf("state of an ad that was not copied whole: %+v, %v", st, err)
	}
	if st, _, err := nodes[1].ix.store.RoleState(a.info.ID); err != nil || !st.Filling || backfill.IsCompleteChain(st.Ranges) {
		t.Errorf("half a copy counts: %+v, %v", st, err)
	}
	a.away.Store(false) // the publisher returns, and becomes the only source of the content
	srv.Close()
	nodes[1].whole(id...)
	nodes[1].wantFound(map[string]string{"0": "1", "19": "1"}, "0", "19")
}

// TestCopyIsIncompleteIfPublisherWasClosed closes a publisher at the receiving node, which stops its ingestion there, while a copy is in
// progress. That copy must not count as complete, because content may be missing from it.
func TestCopyIsIncompleteIfPublisherWasClosed(t *testing.T) {
	nodes := inOnePool(t, 2)
	a := newAuthor(t)
	id := []peer.ID{a.info.ID}
	out, err := nodes[0].roleClient().Open(t.Context(), id)
	wantAll(t, out, err)
	a.publish("one", "1")
	a.index(nodes[0])
	a.away.Store(true)
	offers, err := nodes[0].roleClient().Close(t.Context(), id)
	if err != nil {
		t.Fatal(err)
	}
	nodes[0].stop() // stop the source, so that only this test decides what is copied
	to := nodes[1].roleClient()
	out, err = to.TakeOver(t.Context(), admin.TakeOver{From: nodes[0].ix.id, Offers: offers})
	wantAll(t, out, err)
	out, err = to.Backfill(t.Context(), id)
	wantAll(t, out, err)
	cp := &copies.Copy{Parts: nodes[1].ix.copier.PendingTransfers()}
	if _, err := to.Close(t.Context(), id); err != nil {
		t.Fatal(err)
	}
	out, err = to.Open(t.Context(), id)
	wantAll(t, out, err)
	out, err = to.Backfill(t.Context(), id)
	wantAll(t, out, err)
	if err := nodes[1].ix.copier.Finish(t.Context(), cp); err != nil {
		t.Fatal(err)
	}
	if st, _, err := nodes[1].ix.store.RoleState(a.info.ID); err != nil || !st.Filling || backfill.IsCompleteChain(st.Ranges) {
		t.Errorf("a copy of before counts: %+v, %v", st, err)
	}
}

// TestCopyIsRestrictedToPool checks that copy requests require the token that is derived from the pool's index secret.
func TestCopyIsRestrictedToPool(t *testing.T) {
	n := inOnePool(t, 1)[0]
	for token, want := range map[string]int{"": http.StatusUnauthorized, backfill.Token([]byte("another")): http.StatusUnauthorized, backfill.Token([]byte("of this pool")): http.StatusBadRequest} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.find+copies.Path, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer "+token)
		req.Header.Set(protocol.Header, protocol.Number)
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != want {
			t.Errorf("token %q: %d, want %d", token, resp.StatusCode, want)
		}
	}
}

// TestCopyIncludesAbandonedBranch uses a publisher that has reverted to an older ad, so only one node has the content of the abandoned
// branch. A backfill at a second node must copy that content too.
func TestCopyIncludesAbandonedBranch(t *testing.T) {
	t.Parallel()
	nodes := inOnePool(t, 2)
	a := newAuthor(t)
	id := []peer.ID{a.info.ID}
	out, err := nodes[0].roleClient().Open(t.Context(), id)
	wantAll(t, out, err)
	a.publish("one", "1")
	a.publish("left", "1")
	a.publish("both", "old")
	a.index(nodes[0])
	a.head = a.ads[0]
	a.publish("both", "new")
	a.index(nodes[0])
	out, err = nodes[1].roleClient().Open(t.Context(), id)
	wantAll(t, out, err)
	a.index(nodes[1])
	offChain := func(n *node) bool {
		st, _, err := n.ix.store.RoleState(a.info.ID)
		return err == nil && st.OffChain
	}
	if !offChain(nodes[0]) || offChain(nodes[1]) {
		t.Error("the first node alone has content that is not in the chain, and does not say so")
	}
	a.publish("newest", "1")
	a.index(nodes[0]) // the second node learns of this ad later
	out, err = nodes[1].roleClient().Backfill(t.Context(), id)
	wantAll(t, out, err)
	nodes[1].eventually("the second node has copied it", func() bool { return offChain(nodes[1]) })
	nodes[1].whole(id...)
	source, _, _ := nodes[0].ix.store.RoleState(a.info.ID)
	target, _, _ := nodes[1].ix.store.RoleState(a.info.ID)
	if !holdings.OffChainCovered(source.OffChainParts, target.OffChainParts) {
		t.Errorf("the nodes report the parts %q and %q, want the same names at both", source.OffChainParts, target.OffChainParts)
	}
	a.index(nodes[1])
	nodes[1].wantFound(map[string]string{"one": "1", "left": "1", "both": "new", "newest": "1"}, "one", "left", "both", "newest")
}

// TestCopyRequiresSecret checks that a node without an index secret serves no copies, because anyone could derive the token.
func TestCopyRequiresSecret(t *testing.T) {
	for status, secret := range map[int][]byte{http.StatusNotFound: nil, http.StatusBadRequest: []byte("of this pool")} {
		n := startNode(t, func(c *Config) { pooled(c); c.IndexSecret = secret })
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, n.find+copies.Path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("Authorization", "Bearer "+backfill.Token(secret))
		r.Header.Set(protocol.Header, protocol.Number)
		resp, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != status {
			t.Errorf("secret %q: %s, want %d", secret, resp.Status, status)
		}
	}
}

// TestCopyIncludesWhatPublisherNoLongerServes checks that entries that a publisher has lost are copied from another node. The
// publisher is reachable, and so small that the new owner first tries to fetch from it. Without the copy, the new owner would reject
// the advertisement after six hours, and then count as a complete replica despite the missing entries.
func TestCopyIncludesWhatPublisherNoLongerServes(t *testing.T) {
	preferFetching := func(c *Config) { c.copyCosts = backfill.Costs{LargeSource: 0, SourceReads: 1} }
	nodes, small, other := inOnePool(t, 2, preferFetching), newAuthor(t), newAuthor(t)
	for name, a := range map[string]*author{"small": small, "other": other} {
		out, err := nodes[0].roleClient().Open(t.Context(), []peer.ID{a.info.ID})
		wantAll(t, out, err)
		a.publish(name+" old", "first")
		a.publish(name+" new", "first")
		a.index(nodes[0])
	}
	chunk, err := (&schema.EntryChunk{Entries: mhsOf("small old")}).Encode(schema.DagJSON)
	if err != nil {
		t.Fatal(err)
	}
	small.lost.Store(small.mem.Put(chunk, schema.DagJSON).String(), true)
	nodes[0].move(nodes[1], small.info.ID)
	nodes[1].eventually("the publisher was asked in vain", func() bool {
		text, _ := nodes[1].ix.store.PublisherError(small.info.ID)
		return text != ""
	})
	nodes[1].ix.copier.Wake() // make the copier retry now, instead of after recheckInterval
	nodes[1].whole(small.info.ID)
	nodes[1].wantFound(map[string]string{"small old": "first", "small new": "first"}, "small old", "small new")
	nodes[1].eventually("nothing is missed", func() bool {
		st, _, err := nodes[1].ix.store.RoleState(small.info.ID)
		return err == nil && st.Pending == 0 && !st.Behind
	})
}

// TestCopyReplacesStatusOfSkippedAd moves a publisher back to its former owner, which skipped an advertisement while it was not the
// owner. The copy includes that advertisement's content, so its status must change from skipped to indexed.
func TestCopyReplacesStatusOfSkippedAd(t *testing.T) {
	t.Parallel()
	nodes, a := inOnePool(t, 2), newAuthor(t)
	a.own(nodes[0])
	a.publish("first", "metadata")
	a.index(nodes[0])
	nodes[0].move(nodes[1], a.info.ID)
	nodes[1].whole(a.info.ID)
	a.publish("skipped", "metadata")
	a.index(nodes...)
	a.away.Store(true)

	nodes[1].move(nodes[0], a.info.ID)
	nodes[0].whole(a.info.ID)
	nodes[0].wantFound(map[string]string{"first": "metadata", "skipped": "metadata"}, "first", "skipped")
	if state, _, err := nodes[0].ix.store.AdState(a.head); err != nil || state.Verdict != store.Applied {
		t.Errorf("verdict of the copied advertisement: %v, %v; want applied", state.Verdict, err)
	}
}

// TestNewChainDoesNotClaimOldOne spreads a chain over two indexers: the first has its start, and the second its middle.
// The first indexer goes down, and the publisher restarts its chain. A third indexer then has the whole new chain. It must not report a
// range for the start of the old chain, or frontends would answer 404 for content that only the first indexer has.
func TestNewChainDoesNotClaimOldOne(t *testing.T) {
	t.Parallel()
	nodes, a := inOnePool(t, 3), newAuthor(t)
	ids := []peer.ID{a.info.ID}
	a.own(nodes[0])
	a.publish("start", "metadata")
	a.index(nodes[0])
	endOfStart := a.head
	nodes[0].handOff(nodes[1], ids...)
	a.publish("middle", "metadata")
	a.index(nodes[1])
	nodes[0].stop()
	nodes[1].handOff(nodes[2], ids...)
	a.head = cid.Undef
	a.publish("of the new chain", "metadata")
	a.index(nodes[2])
	nodes[2].eventually("the sync has ended", func() bool { return len(nodes[2].ix.ingester.Syncing()) == 0 })

	nodes[2].whole(ids...)
	for _, r := range nodes[2].roles().Publishers[0].Ranges {
		if r.To == endOfStart.String() {
			t.Errorf("the indexer reports the range %+v, whose content it never got", r)
		}
	}
}

// TestBackfillContinuesBelowOlderRange returns a publisher to an indexer that owned it before, so the indexer has two separate ranges of
// the chain. The backfill first copies the gap between them. It must then add the content from before the older range, without undoing the
// removals and updates in that range.
func TestBackfillContinuesBelowOlderRange(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ followed, walk bool }{
		"copy":               {followed: true},
		"walk":               {followed: true, walk: true},
		"copy after a reset": {},
		"walk after a reset": {walk: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes, a := inOnePool(t, 3), newAuthor(t)
			first, returning, interim := nodes[0], nodes[1], nodes[2]
			a.own(first)
			for _, context := range []string{"oldest", "older", "removed", "updated"} {
				a.publish(context, "old")
			}
			a.index(first)
			first.handOff(returning, a.info.ID)
			a.publish("updated", "new")
			a.index(returning) // sync first, so that the removal directly follows the checkpoint and leaves no tombstone
			a.publish("removed", "")
			a.index(returning)
			a.publish("middle", "new")
			a.index(returning)
			returning.handOff(interim, a.info.ID)
			a.publish("gap", "new")
			a.index(interim)
			// Let the returning indexer see the "gap" ad before the takeover. Without this, the takeover resets the indexer's progress for
			// the publisher.
			if c.followed {
				a.index(returning)
			}
			// Stop the only indexer with the start of the chain, so that the backfill must fetch that part from the publisher.
			if c.walk {
				first.stop()
			}

			idle := func() bool {
				_, pending, err := returning.ix.store.Revisit(a.info.ID)
				return err == nil && !pending && len(returning.ix.ingester.Syncing()) == 0
			}
			interim.handOff(returning, a.info.ID)
			returning.eventually("the takeover has finished", idle) // a running sync could fetch the gap before it is copied
			out, err := returning.roleClient().Backfill(t.Context(), []peer.ID{a.info.ID})
			wantAll(t, out, err)
			returning.whole(a.info.ID)
			returning.eventually("all reprocessing has finished", idle)
			want := map[string]string{"oldest": "old", "older": "old", "updated": "new", "middle": "new", "gap": "new"}
			returning.wantFound(want, "oldest", "older", "removed", "updated", "middle", "gap")
		})
	}
}
