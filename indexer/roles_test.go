package indexer

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/store"
)

// growing is a test publisher that serves the recorded chain (see vectorChain) up to a head that the test can move.
type growing struct {
	t      *testing.T
	mem    *ipnihttp.Memory
	info   peer.AddrInfo
	ads    []cid.Cid                         // oldest first
	before atomic.Pointer[func(path string)] // if set, called before each request is served
}

func newGrowing(t *testing.T) *growing {
	t.Helper()
	mem, _ := vectorChain(t)
	g := &growing{t: t, mem: mem, info: peer.AddrInfo{ID: mem.ID()}}
	for at := cid.MustParse(vectorHead); at.Defined(); {
		g.ads = append(g.ads, at)
		b, err := mem.Block(t.Context(), at)
		if err != nil {
			t.Fatal(err)
		}
		var ad struct {
			PreviousID map[string]string
		}
		if err := json.Unmarshal(b, &ad); err != nil {
			t.Fatal(err)
		}
		at = cid.Undef
		if prev := ad.PreviousID["/"]; prev != "" {
			at = cid.MustParse(prev)
		}
	}
	slices.Reverse(g.ads)
	if len(g.ads) < 4 {
		t.Fatalf("recorded chain of %d ads", len(g.ads))
	}
	chain := ipnihttp.NewHandler(mem)
	g.info = serveAs(t, mem, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if before := g.before.Load(); before != nil {
			(*before)(r.URL.Path)
		}
		chain.ServeHTTP(w, r)
	}))
	return g
}

// grow makes the n-th ad the head, and waits until the nodes have processed it.
func (g *growing) grow(n int, nodes ...*node) {
	g.t.Helper()
	if err := g.mem.SetHead(g.ads[n]); err != nil {
		g.t.Fatal(err)
	}
	for _, node := range nodes {
		err := message.NewSender(http.DefaultClient).Send(g.t.Context(), node.ingest, message.Announce{Head: g.ads[n], Publisher: g.info})
		if err != nil {
			g.t.Fatal(err)
		}
		node.eventually("head has its verdict", func() bool {
			st, ok, err := node.ix.store.AdState(g.ads[n])
			mark := node.ix.store.DurableProgressSummary(g.info.ID).Mark.Ad
			return err == nil && ok && st.Durable && st.Verdict != store.Pending && mark == g.ads[n]
		})
	}
}

func (n *node) roleClient() *admin.Client {
	n.t.Helper()
	c, err := admin.NewClient(n.admin, nil, "")
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(c.CloseIdleConnections)
	return c
}

// wantRole checks that the node reports a role for exactly one publisher, and that the role equals want.
func (n *node) wantRole(want admin.PublisherRole) {
	n.t.Helper()
	roles, err := n.roleClient().Roles(n.t.Context(), "")
	if err != nil || len(roles.Publishers) != 1 {
		n.t.Fatalf("roles %+v, %v", roles, err)
	}
	got := roles.Publishers[0]
	got.Since, got.LastError, got.Multihashes, got.MultihashesPerSecond, got.IndexSeconds = time.Time{}, "", 0, 0, 0
	got.Log = nil // it has random names
	if diff := cmp.Diff(want, got); diff != "" {
		n.t.Errorf("role (-want +got):\n%s", diff)
	}
}

func pooled(c *Config) { c.AssignedOnly, c.AnyPublisher = true, true }

func wantDone(t *testing.T, out []admin.Outcome, err error) {
	t.Helper()
	if err != nil || len(out) != 1 || out[0].Error != "" {
		t.Fatalf("%+v, %v", out, err)
	}
}

// TestHandoffAndRelease moves a publisher with two providers from one node to another, releases it at the first, and assigns it there
// again. It repeats the calls of the roles API, which must be idempotent.
func TestHandoffAndRelease(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	g := newGrowing(t)
	mid, last := len(g.ads)/2, len(g.ads)-1
	source, target := startNode(t, pooled), startNode(t, pooled)
	ids := []peer.ID{g.info.ID}
	for range 2 {
		out, err := source.roleClient().Open(ctx, ids)
		wantDone(t, out, err)
	}
	g.grow(mid, source)
	second := store.Provider{ID: target.ix.ID(), Publisher: g.info.ID, Addrs: []string{"/ip4/203.0.113.1/tcp/1"}}
	succeed(t, source.ix.store.RegisterProvider(second))
	succeed(t, source.handOff(target, g.info.ID))
	for _, id := range []peer.ID{g.info.ID, second.ID} {
		if _, ok, err := target.ix.store.Provider(id); !ok || err != nil {
			t.Errorf("provider %s did not move: %v", id, err)
		}
	}
	g.grow(last, source, target)
	if role := target.roles().Publishers[0]; role.Role != admin.RoleOwner || role.Continued != source.ix.ID() || role.Mark != vectorHead {
		t.Errorf("got the role %+v, want an owner that has continued the chain up to its head", role)
	}
	for n, ad := range g.ads {
		if st, known, err := target.ix.store.AdState(ad); err != nil || (n < mid && known) || (n > mid && (!known || st.Verdict == store.SkippedFrozen)) {
			t.Errorf("ad %d at the target: %v, %v, %v", n, st.Verdict, known, err)
		}
	}

	for range 2 {
		out, err := source.roleClient().Release(ctx, ids)
		wantDone(t, out, err)
	}
	if st, err := source.ix.store.Counts(); err != nil || source.providers() != 0 {
		t.Errorf("%d providers, %+v after the release, %v", source.providers(), st, err)
	}
	succeed(t, source.roleClient().Unfreeze(ctx))
	if got, err := source.ix.Admin().Preferred(ctx); err != nil || len(got) != 0 {
		t.Errorf("preferred after the release: %v, %v", got, err)
	}
	// The release has deleted the publisher's content from the source. When the publisher is assigned there again, the source must fetch
	// the entire chain.
	out, err := source.roleClient().Open(ctx, ids)
	wantDone(t, out, err)
	g.grow(last, source)
	if v, err := source.ix.store.Find(vectorMultihash(t, "hamt1000-7")); err != nil || len(v) == 0 {
		t.Errorf("not found at the source: %v, %v", v, err)
	}
}

// TestTakeoverDuringSyncSkipsNothing returns a publisher to a former owner in the middle of a sync. That sync began before the takeover, so
// it was meant to apply only removals. The node must nevertheless index the content of the new ads.
func TestTakeoverDuringSyncSkipsNothing(t *testing.T) {
	ctx := t.Context()
	g := newGrowing(t)
	mark, last := len(g.ads)-2, len(g.ads)-1
	source, target := startNode(t, pooled), startNode(t, pooled)
	ids := []peer.ID{g.info.ID}
	for at, node := range []*node{target, source} {
		out, err := node.roleClient().Open(ctx, ids)
		wantDone(t, out, err)
		g.grow(at*mark, node)
	}
	succeed(t, target.stopStoring(g.info.ID))

	var reached atomic.Bool
	gate, open := context.WithCancel(ctx)
	before := func(path string) {
		if strings.HasSuffix(path, g.ads[mark].String()) {
			reached.Store(true)
			<-gate.Done()
		}
	}
	g.before.Store(&before)
	if err := g.mem.SetHead(g.ads[last]); err != nil {
		t.Fatal(err)
	}
	if err := target.ix.ingester.Notify(g.info, g.ads[last]); err != nil {
		t.Fatal(err)
	}
	target.eventually("the sync is at the ad that the source has applied", reached.Load)
	time.AfterFunc(100*time.Millisecond, open)
	succeed(t, source.handOff(target, g.info.ID))
	target.eventually("the new ad is applied", func() bool {
		st, known, err := target.ix.store.AdState(g.ads[last])
		return err == nil && known && st.Verdict == store.Applied
	})
}

// TestHandoffUsesFreezeCheckpoint checks that a frozen node hands a publisher off at the checkpoint where it froze. After the node is
// unfrozen, it must still own the publishers that it has not stopped storing, and must fetch the content that it skipped.
func TestHandoffUsesFreezeCheckpoint(t *testing.T) {
	ctx := t.Context()
	g := newGrowing(t)
	mid, last := len(g.ads)/2, len(g.ads)-1
	frozen, kept := startNode(t, pooled), startNode(t, pooled)
	ids := []peer.ID{g.info.ID}
	for _, n := range []*node{frozen, kept} {
		out, err := n.roleClient().Open(ctx, ids)
		wantDone(t, out, err)
		g.grow(mid, n)
		if err := n.roleClient().Freeze(ctx); err != nil {
			t.Fatal(err)
		}
		g.grow(last, n)
	}
	back := g.away() // so that the next owner stays at the checkpoint
	next := startNode(t, pooled)
	succeed(t, frozen.handOff(next, g.info.ID))
	if mark := next.ix.store.ProgressSummary(g.info.ID).Mark.Ad; mark != g.ads[mid] {
		t.Errorf("the next owner continues after %s, want the checkpoint of the freeze, %s", mark, g.ads[mid])
	}
	back()
	succeed(t, frozen.stopStoring(g.info.ID))
	if err := kept.handOff(frozen, g.info.ID); !errors.Is(err, admin.ErrFrozen) {
		t.Errorf("handoff to a frozen node: got %v, want ErrFrozen", err)
	}
	for _, n := range []*node{frozen, kept} {
		if err := n.roleClient().Unfreeze(ctx); err != nil {
			t.Fatal(err)
		}
	}
	kept.eventually("what was skipped is here", func() bool {
		progress := kept.ix.store.DurableProgressSummary(g.info.ID)
		return progress.Mark.Ad == g.ads[last] && progress.Pending == 0
	})
	if v, err := kept.ix.store.Find(vectorMultihash(t, "hamt1000-7")); err != nil || len(v) == 0 {
		t.Errorf("not found: %v, %v", v, err)
	}
	frozen.wantRole(admin.PublisherRole{Publisher: g.info.ID, Addr: g.info.Addrs[0].String(), Role: admin.RoleHolder,
		Mark: g.ads[last].String(), Height: uint64(last + 1)})
}

// TestRoleCallsReportErrors checks the errors for policy violations, for orders without an index secret, and for nodes that are not
// in a pool.
func TestRoleCallsReportErrors(t *testing.T) {
	ctx := t.Context()
	n, single := startNode(t, pooled), startNode(t, nil)
	c := n.roleClient()
	id, other := n.ix.ID(), single.ix.ID()
	if err := c.SetOrders(ctx, nil); !errors.Is(err, admin.ErrNotSupported) {
		t.Errorf("orders for a node without an index secret: got %v, want ErrNotSupported", err)
	}
	if err := c.Block(ctx, other); err != nil {
		t.Fatal(err)
	}
	if out, err := c.Open(ctx, []peer.ID{other, id}); err != nil || out[0].Error != admin.ErrNotAllowed.Error() || out[1].Error != "" {
		t.Errorf("open of a blocked publisher and another: %+v, %v", out, err)
	}
	if _, err := single.roleClient().Roles(ctx, ""); !errors.Is(err, admin.ErrNotAssigner) {
		t.Errorf("roles of a node without assigner: %v", err)
	}
}

// TestHandoffObeysThePolicy hands off a publisher that advertises for another provider, which the new owner's policy forbids.
func TestHandoffObeysThePolicy(t *testing.T) {
	t.Parallel()
	source, target, a := startNode(t, pooled), startNode(t, func(c *Config) { c.AssignedOnly = true }), newAuthor(t)
	a.provider = newPeer(t)
	a.own(source)
	a.publish("content", "metadata")
	a.index(source)
	if err := source.handOff(target, a.info.ID); !errors.Is(err, admin.ErrNotAllowed) {
		t.Errorf("handoff under the strict policy: got %v, want ErrNotAllowed", err)
	}
	succeed(t, target.ix.policy.SetRules(admin.Policy{Allow: true, Publish: true}))
	succeed(t, source.handOff(target, a.info.ID))
}

// TestCoverageIsServedToFrontends checks that the find and admin listeners serve the same coverage report, which lists what the indexer
// stores of each publisher.
func TestCoverageIsServedToFrontends(t *testing.T) {
	ctx := t.Context()
	n, g := startNode(t, pooled), newGrowing(t)
	out, err := n.roleClient().Open(ctx, []peer.ID{g.info.ID})
	wantDone(t, out, err)
	g.grow(1, n)
	want, err := n.roleClient().Coverage(ctx)
	if err != nil || len(want.Publishers) != 1 || want.Publishers[0].Mark != g.ads[1].String() || want.ID != n.ix.ID() {
		t.Fatalf("coverage %+v, %v", want, err)
	}
	status, _, body := n.call(http.MethodGet, n.find+admin.CoveragePath, "")
	var got admin.Coverage
	if err := json.Unmarshal([]byte(body), &got); err != nil || status != 200 || !cmp.Equal(got.Publishers, want.Publishers) || got.Version != want.Version {
		t.Errorf("%d %v %s", status, err, body)
	}
	roles, err := n.roleClient().Roles(ctx, "")
	if err != nil || roles.Version != want.Version {
		t.Errorf("version %q of the roles, %q of the coverage, %v", roles.Version, want.Version, err)
	}
	if same, err := n.roleClient().Roles(ctx, roles.Version); same != nil || err != nil {
		t.Errorf("roles of the same version: %+v, %v", same, err)
	}
	if code, _, _ := n.call(http.MethodGet, n.find+"/health", ""); code != 200 {
		t.Errorf("health at the find listener: %d", code)
	}
}

// TestPatchedPoolMapSurvivesARestart stores a compressed pool map, patches it, and restarts the node. The node must still return the
// patched map. Each patch is relative to the original map, so the patch with the highest version must replace the others.
func TestPatchedPoolMapSurvivesARestart(t *testing.T) {
	ctx, dir, key := t.Context(), t.TempDir(), newKey(t)
	start := func() *node { return startNode(t, func(c *Config) { pooled(c); c.DataDir, c.Key = dir, key }) }
	member, a, b := newPeer(t), newPeer(t), newPeer(t)
	mapOf := func(version uint64, publishers ...admin.MappedPublisher) admin.PoolMap {
		return admin.PoolMap{Version: version, Members: []admin.MappedMember{{ID: member, Publishers: publishers}}}
	}
	at := func(id peer.ID, height uint64) admin.MappedPublisher {
		return admin.MappedPublisher{Publisher: id, Height: height}
	}
	encoded, err := json.Marshal(mapOf(5, at(a, 1), at(b, 1)))
	succeed(t, err)
	n := start()
	packed := admin.PoolMap{Version: 5, Summary: []admin.MemberSummary{{ID: member}}, Packed: poolmap.Pack(string(encoded))}
	succeed(t, n.roleClient().SetPoolMap(ctx, packed))
	succeed(t, n.roleClient().PatchPoolMap(ctx, 5, mapOf(6, at(a, 2))))
	n.stop()

	c := start().roleClient()
	if status, err := c.Node(ctx); err != nil || status.PoolMapVersion != 6 {
		t.Errorf("got the version %d and %v, want 6", status.PoolMapVersion, err)
	}
	wantMap := func(when string, want admin.PoolMap) {
		t.Helper()
		stored, err := c.PoolMap(ctx)
		succeed(t, err)
		got, err := poolmap.Unpack(stored)
		succeed(t, err)
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("map %s (-want +got):\n%s", when, diff)
		}
	}
	wantMap("after the restart", mapOf(6, at(a, 2), at(b, 1)))
	if err := c.PatchPoolMap(ctx, 6, mapOf(9)); !errors.Is(err, admin.ErrNotFound) {
		t.Errorf("patch for another map: got %v, want %v", err, admin.ErrNotFound)
	}
	succeed(t, c.PatchPoolMap(ctx, 5, mapOf(8, at(b, 3))))
	succeed(t, c.PatchPoolMap(ctx, 5, mapOf(7, at(b, 2))))
	wantMap("after further patches", mapOf(8, at(a, 1), at(b, 3)))
}

// TestPoolMapOfTheNewestVersionIsKept checks that a node keeps the newest pool map, even across a restart, and treats an
// unreadable file as a missing one.
func TestPoolMapOfTheNewestVersionIsKept(t *testing.T) {
	ctx := context.Background()
	var dir string
	n := startNode(t, func(c *Config) { pooled(c); dir = c.DataDir })
	c := n.roleClient()
	if _, err := c.PoolMap(ctx); !errors.Is(err, admin.ErrNotFound) {
		t.Errorf("map of a new node: %v", err)
	}
	for _, m := range []admin.PoolMap{{Version: 7, Assigner: n.ix.ID()}, {Version: 6}, {Version: 7}} {
		if err := c.SetPoolMap(ctx, m); err != nil {
			t.Fatal(err)
		}
		if got, err := c.PoolMap(ctx); err != nil || got.Version != 7 || got.Assigner != n.ix.ID() {
			t.Errorf("after version %d: %+v, %v", m.Version, got, err)
		}
	}
	n.stop()
	n = startNode(t, func(c *Config) { pooled(c); c.DataDir = dir })
	c = n.roleClient()
	if got, err := c.PoolMap(ctx); err != nil || got.Version != 7 {
		t.Errorf("after a restart: %+v, %v", got, err)
	}
	if err := os.WriteFile(filepath.Join(dir, poolmap.FileName), []byte(`{"Version":`), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := c.PoolMap(ctx); !errors.Is(err, admin.ErrNotFound) {
		t.Errorf("map that is cut: %v", err)
	}
	if err := c.SetPoolMap(ctx, admin.PoolMap{Version: 1}); err != nil {
		t.Fatal(err)
	}
	if got, err := c.PoolMap(ctx); err != nil || got.Version != 1 {
		t.Errorf("after a damaged one: %+v, %v", got, err)
	}
}

// TestRolesReportUnfetchedPublishers checks that an indexer tells the assigner if it has never managed to fetch from a publisher, and why.
// It must not report this before the first attempt.
func TestRolesReportUnfetchedPublishers(t *testing.T) {
	n := startNode(t, pooled)
	mem, _ := vectorChain(t)
	info := serveAs(t, mem, http.NotFoundHandler())
	out, err := n.roleClient().Open(t.Context(), []peer.ID{info.ID})
	wantDone(t, out, err)
	role := func() admin.PublisherRole {
		roles, err := n.roleClient().Roles(t.Context(), "")
		if err != nil || len(roles.Publishers) != 1 {
			t.Fatalf("%+v, %v", roles, err)
		}
		return roles.Publishers[0]
	}
	if r := role(); r.NeverFetched || !strings.Contains(r.LastError, "no address") {
		t.Errorf("before it was announced: %+v", r)
	}
	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.eventually("the role says that it was never fetched", func() bool { return role().NeverFetched })
	if r := role(); !strings.Contains(r.LastError, "404") {
		t.Errorf("the cause is %q", r.LastError)
	}
}

// TestRolesBatchIsBoundedInGoAPI checks the batch limit of Indexer.Roles, whose calls bypass the HTTP handler and its separate check.
func TestRolesBatchIsBoundedInGoAPI(t *testing.T) {
	t.Parallel()
	roles := startNode(t, pooled).ix.Roles()
	if _, err := roles.Open(t.Context(), make([]peer.ID, admin.MaxBatch+1)); !errors.Is(err, admin.ErrBadRequest) {
		t.Errorf("a batch of %d publishers: %v", admin.MaxBatch+1, err)
	}
}
