package indexer

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
	"go.uber.org/goleak"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/testutil/storefill"
	"github.com/signpost-index/signpost/store"
)

// TestMain gives the default client its own transport, because tests that mostly wait for the indexer's timers run in parallel.
// Closing an httptest server closes the idle connections of http.DefaultTransport, which could break another test's request.
func TestMain(m *testing.M) {
	http.DefaultClient.Transport = &http.Transport{}
	goleak.VerifyTestMain(m)
}

const (
	testWait   = 30 * time.Second
	vectorHead = "baguqeera2ocl5mgh7zoitqrmfykahhhsgsgl7o53oluagt7ffqvaxxrazjiq"
)

// node is a running indexer with the URLs of its listeners.
type node struct {
	t                   *testing.T
	ix                  *Indexer
	find, ingest, admin string
	stop                func()
}

// startNode opens and runs an indexer. It calls the functions beforeRun between these two steps.
func startNode(t *testing.T, change func(*Config), beforeRun ...func(*Indexer)) *node {
	t.Helper()
	cfg := Config{
		DataDir: t.TempDir(), Key: newKey(t), AllowPrivate: true, StoreMemory: 64 << 20, FreezePercent: -1,
		Find: listenAny(t), Ingest: listenAny(t), Admin: listenAny(t),
	}
	if change != nil {
		change(&cfg)
	}
	ix, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for _, prepare := range beforeRun {
		prepare(ix)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- ix.Run(ctx) }()
	n := &node{t: t, ix: ix, find: base(cfg.Find), ingest: base(cfg.Ingest), admin: base(cfg.Admin)}
	stopped := false
	n.stop = func() {
		if stopped {
			return
		}
		stopped = true
		cancel()
		if err := <-done; err != nil {
			t.Errorf("Run: %v", err)
		}
		if err := errors.Join(ix.Close(), ix.Close()); err != nil {
			t.Errorf("Close: %v", err)
		}
	}
	t.Cleanup(n.stop)
	return n
}

// TestOpenRejectsInvalidConfig checks that Open rejects an invalid configuration without creating any files.
func TestOpenRejectsInvalidConfig(t *testing.T) {
	t.Chdir(t.TempDir())
	for want, cfg := range map[string]Config{
		"no data directory":  {Key: newKey(t)},
		"no key":             {DataDir: "data"},
		"no mirror to serve": {DataDir: "data", Key: newKey(t), Mirror: listenAny(t)},
	} {
		if cfg.Mirror != nil {
			defer cfg.Mirror.Close()
		}
		if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
	if left, err := os.ReadDir("."); err != nil || len(left) > 0 {
		t.Errorf("left in the working directory: %v, %v", left, err)
	}
}

func newKey(t testing.TB) crypto.PrivKey {
	t.Helper()
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func vectorKeys(t *testing.T) map[string]string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join("testdata", "keys.json"))
	if err != nil {
		t.Fatal(err)
	}
	var file struct {
		Keys []struct {
			Name    string `json:"name"`
			Private string `json:"private_key_b64"`
		} `json:"keys"`
	}
	if err := json.Unmarshal(raw, &file); err != nil {
		t.Fatal(err)
	}
	keys := make(map[string]string)
	for _, k := range file.Keys {
		keys[k.Name] = k.Private
	}
	return keys
}

func listenAny(t testing.TB) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return ln
}

func base(ln net.Listener) string { return "http://" + ln.Addr().String() }

// vectorChain returns the chain that is recorded in testdata/blocks, and its publisher's key.
func vectorChain(t *testing.T) (*ipnihttp.Memory, crypto.PrivKey) {
	t.Helper()
	raw, err := base64.StdEncoding.DecodeString(vectorKeys(t)["provider"])
	if err != nil {
		t.Fatal(err)
	}
	key, err := crypto.UnmarshalPrivateKey(raw)
	if err != nil {
		t.Fatal(err)
	}
	mem := ipnihttp.NewMemory(key, "")
	files, err := os.ReadDir(filepath.Join("testdata", "blocks"))
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		raw, err := os.ReadFile(filepath.Join("testdata", "blocks", f.Name()))
		if err != nil {
			t.Fatal(err)
		}
		mem.PutCID(cid.MustParse(f.Name()), raw)
	}
	if err := mem.SetHead(cid.MustParse(vectorHead)); err != nil {
		t.Fatal(err)
	}
	return mem, key
}

// vectorPublisher serves the recorded chain over HTTP.
func vectorPublisher(t *testing.T) peer.AddrInfo {
	t.Helper()
	mem, _ := vectorChain(t)
	return serveChain(t, mem)
}

// serveChain serves a chain over HTTP and returns its address.
func serveChain(t *testing.T, mem *ipnihttp.Memory) peer.AddrInfo {
	t.Helper()
	return serveAs(t, mem, ipnihttp.NewHandler(mem))
}

func serveAs(t *testing.T, mem *ipnihttp.Memory, h http.Handler) peer.AddrInfo {
	t.Helper()
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	u, err := url.Parse(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	addr, err := ipnihttp.FromURL(u)
	if err != nil {
		t.Fatal(err)
	}
	return peer.AddrInfo{ID: mem.ID(), Addrs: []multiaddr.Multiaddr{addr}}
}

func (n *node) announce(info peer.AddrInfo) error {
	return message.NewSender(http.DefaultClient).Send(context.Background(), n.ingest,
		message.Announce{Head: cid.MustParse(vectorHead), Publisher: info})
}

// call returns status, headers and body of a request.
func (n *node) call(method, u, body string) (int, http.Header, string) {
	n.t.Helper()
	req, err := http.NewRequest(method, u, strings.NewReader(body))
	if err != nil {
		n.t.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		n.t.Fatal(err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err != nil {
		n.t.Fatal(err)
	}
	return resp.StatusCode, resp.Header, string(b)
}

// waitIndexed waits until head and all earlier ads are durably processed and no sync is running. Checking the head is not enough:
// older ads may be applied after it, and may become durable after the sync ends.
func (n *node) waitIndexed(head string) {
	n.t.Helper()
	want := `{"Ad":"` + head + `","Indexed":true`
	deadline := time.Now().Add(testWait)
	for {
		_, _, body := n.call(http.MethodGet, n.ingest+"/sync/status/ad/"+head, "")
		_, _, syncs := n.call(http.MethodGet, n.ingest+"/sync/status", "")
		if strings.HasPrefix(body, want) && !strings.Contains(syncs, `"Ongoing":true`) {
			st, _, err := n.ix.store.AdState(cid.MustParse(head))
			if err != nil {
				n.t.Fatal(err)
			}
			if n.ix.store.DurableProgressSummary(st.Publisher).Pending == 0 {
				return
			}
		}
		if time.Now().After(deadline) {
			n.t.Fatalf("not indexed: %s", body)
		}
		<-time.After(5 * time.Millisecond)
	}
}

func vectorMultihash(t *testing.T, name string) multihash.Multihash {
	t.Helper()
	mh, err := multihash.Sum([]byte(name), multihash.SHA2_256, -1)
	if err != nil {
		t.Fatal(err)
	}
	return mh
}

func TestAnnounceOverHTTPMakesContentFindable(t *testing.T) {
	n := startNode(t, nil)
	info := vectorPublisher(t)
	if status, _, _ := n.call(http.MethodGet, n.ingest+"/sync/status", ""); status != http.StatusNoContent {
		t.Errorf("sync status of a new node: %d, want 204", status)
	}
	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.waitIndexed(vectorHead)
	if err := n.announce(info); err != nil {
		t.Errorf("an announce of what is known: %v", err)
	}

	client, err := find.NewClient(n.find, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	found := 0
	for r, err := range client.Find(context.Background(), vectorMultihash(t, "hamt1000-7")) {
		if err != nil {
			t.Fatal(err)
		}
		found++
		if string(r.ContextID) != "context-hamt" {
			t.Errorf("found %q", r.ContextID)
		}
	}
	// Expect results for the main provider, and for the chain-level extended providers that the recorded ad chain-07 adds.
	if found < 2 {
		t.Errorf("found %d results, want the provider and its extended providers", found)
	}
	p, err := client.Provider(context.Background(), info.ID)
	if err != nil {
		t.Fatal(err)
	}
	if p.LastAdvertisement.String() != vectorHead || p.Publisher == nil || p.Publisher.ID != info.ID || len(p.Publisher.Addrs) != 1 {
		t.Errorf("provider info %+v", p)
	}
	if p.ExtendedProviders == nil || len(p.ExtendedProviders.Providers) != len(p.ExtendedProviders.Metadatas) {
		t.Errorf("extended providers %+v: the lists must have equal length", p.ExtendedProviders)
	}
	for _, x := range p.ExtendedProviders.Providers { // a client may ask about any provider that a lookup returns
		if got, err := client.Provider(context.Background(), x.ID); err != nil || got.AddrInfo.ID != x.ID || got.Publisher.ID != info.ID {
			t.Errorf("extended provider %s: %+v, %v", x.ID, got, err)
		}
	}
	if stats, err := client.Stats(context.Background()); err != nil || stats.IndexSeconds <= 0 {
		t.Errorf("stats %+v, %v: they do not say how long indexing takes", stats, err)
	}
	n.checkSyncStatus(info.ID)
}

// TestAnnounceOfKnownHeadStartsRemainingWork checks that announcing a known head starts the publisher's remaining work,
// including ads that must be reprocessed.
func TestAnnounceOfKnownHeadStartsRemainingWork(t *testing.T) {
	n := startNode(t, nil)
	info := vectorPublisher(t)
	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.waitIndexed(vectorHead)
	if err := n.ix.store.AddRevisit(info.ID, store.Revisit{All: true}); err != nil {
		t.Fatal(err)
	}
	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.eventually("all is applied again", func() bool {
		_, left, err := n.ix.store.Revisit(info.ID)
		return err == nil && !left
	})
}

// checkSyncStatus checks that the ingest port reports a publisher's sync status in the same format as the recorded responses.
func (n *node) checkSyncStatus(publisher peer.ID) {
	n.t.Helper()
	status, header, body := n.call(http.MethodGet, n.ingest+"/sync/status/"+publisher.String(), "")
	if status != http.StatusOK || header.Get("Access-Control-Allow-Origin") != "*" || header.Get("Content-Type") != "application/json; charset=utf-8" {
		n.t.Errorf("sync status: %d %v", status, header)
	}
	var st struct {
		Provider    string
		ScanHistory []struct {
			AdsScanned int
			HeadAd     string
		}
		ProcessingHistory []struct{ AdsProcessed int }
		DownloadHistory   []struct{ HamtMultihashCount int }
		IndexTimes        []struct{ Longest float64 }
	}
	if err := json.Unmarshal([]byte(body), &st); err != nil {
		n.t.Fatal(err)
	}
	if len(st.ScanHistory) == 0 || st.ScanHistory[0].AdsScanned != 11 || st.ScanHistory[0].HeadAd != vectorHead ||
		st.ProcessingHistory[0].AdsProcessed != 11 || st.DownloadHistory[0].HamtMultihashCount != 1000 ||
		len(st.IndexTimes) != 1 || st.IndexTimes[0].Longest <= 0 {
		n.t.Errorf("sync status %s", body)
	}
	for path, want := range map[string]string{
		"/sync/status/nonsense":    "Cannot decode peer id\n",
		"/sync/status/ad/nonsense": "Cannot decode advertisement cid\n",
	} {
		if status, _, body := n.call(http.MethodGet, n.ingest+path, ""); status != http.StatusBadRequest || body != want {
			n.t.Errorf("%s: %d %q", path, status, body)
		}
	}
	if status, header, _ := n.call(http.MethodGet, n.ingest+"/health", ""); status != http.StatusOK || header.Get("Cache-Control") != "no-cache" {
		n.t.Errorf("health: %d %v", status, header)
	}
	if status, _, _ := n.call(http.MethodGet, n.ingest+"/nosuch", ""); status != http.StatusNotFound {
		n.t.Errorf("unknown path: %d", status)
	}
}

func TestUnassignedPublisherIsRefused(t *testing.T) {
	n := startNode(t, func(c *Config) { c.AssignedOnly = true })
	info := vectorPublisher(t)
	err := n.announce(info)
	if err == nil || !strings.Contains(err.Error(), "403") {
		t.Fatalf("announce of a publisher not assigned: %v, want 403", err)
	}
	ctx := context.Background()
	a := n.ix.Admin()
	if err := a.Assign(ctx, info.ID); err != nil {
		t.Fatal(err)
	}
	if err := a.Assign(ctx, info.ID); !errors.Is(err, admin.ErrAlreadyAssigned) {
		t.Errorf("assign again: %v", err)
	}
	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.waitIndexed(vectorHead)
	if got := n.providers(); got != 1 {
		t.Errorf("%d providers listed, want 1", got)
	}
	if err := a.Unassign(ctx, info.ID); err != nil {
		t.Fatal(err)
	}
	if err := a.Unassign(ctx, info.ID); !errors.Is(err, admin.ErrNotAssigned) {
		t.Errorf("unassign again: %v", err)
	}
	if got := n.providers(); got != 0 {
		t.Errorf("%d providers listed after unassign, want 0", got)
	}
	if p, err := a.Preferred(ctx); err != nil || len(p) != 0 {
		t.Errorf("preferred right after unassign: %v, %v; want none until restart", p, err)
	}
}

func (n *node) providers() int {
	n.t.Helper()
	list, err := n.ix.Finder().Providers(context.Background())
	if err != nil {
		n.t.Fatal(err)
	}
	return len(list)
}

func TestExistingPublishersAreAssignedAfterRestart(t *testing.T) {
	var dir string
	n := startNode(t, func(c *Config) { dir = c.DataDir })
	info := vectorPublisher(t)
	if err := n.announce(info); err != nil {
		t.Fatal(err)
	}
	n.waitIndexed(vectorHead)
	n.stop()
	again := startNode(t, func(c *Config) { c.DataDir, c.AssignedOnly = dir, true })
	got, err := again.ix.Admin().Assigned(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]admin.Assignment{{Publisher: info.ID}}, got); diff != "" {
		t.Error(diff)
	}
}

func TestHandoffContinuesWhereFrozenNodeStopped(t *testing.T) {
	info := vectorPublisher(t)
	ctx := context.Background()
	frozen := startNode(t, func(c *Config) { c.AssignedOnly = true })
	if err := frozen.ix.Admin().Assign(ctx, info.ID); err != nil {
		t.Fatal(err)
	}
	if err := frozen.announce(info); err != nil {
		t.Fatal(err)
	}
	frozen.waitIndexed(vectorHead)
	if err := frozen.ix.Admin().Freeze(ctx); err != nil {
		t.Fatal(err)
	}
	if err := frozen.ix.Admin().Assign(ctx, frozen.ix.ID()); !errors.Is(err, admin.ErrFrozen) {
		t.Errorf("assign to a frozen node: %v", err)
	}

	target := startNode(t, func(c *Config) { c.AssignedOnly = true })
	a := target.ix.Admin()
	h := admin.Handoff{FrozenID: frozen.ix.ID(), FrozenURL: frozen.find + "/some/path"}
	if err := a.Handoff(ctx, frozen.ix.ID(), h); !errors.Is(err, admin.ErrNotFound) {
		t.Errorf("handoff of an unknown publisher: %v, want not found", err)
	}
	if err := a.Handoff(ctx, info.ID, h); err != nil {
		t.Fatal(err)
	}
	if err := a.Handoff(ctx, info.ID, h); !errors.Is(err, admin.ErrAlreadyAssigned) {
		t.Errorf("handoff again: %v", err)
	}
	got, err := a.Assigned(ctx)
	if err != nil {
		t.Fatal(err)
	}
	want := []admin.Assignment{{Publisher: info.ID, Continued: frozen.ix.ID()}}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("assigned (-want +got):\n%s", diff)
	}
	if mark := target.ix.store.ProgressSummary(info.ID).Mark.Ad.String(); mark != vectorHead {
		t.Errorf("the target goes on after %s, want %s", mark, vectorHead)
	}
	if v, err := target.ix.store.Find(vectorMultihash(t, "hamt1000-7")); err != nil || len(v) != 0 {
		t.Errorf("data moved: %v, %v", v, err)
	}
	if p, ok, err := target.ix.store.Provider(info.ID); err != nil || !ok || len(p.Addrs) == 0 || p.Extended == nil {
		t.Errorf("provider was not taken over: %+v %v %v", p, ok, err)
	}
	dead := admin.Handoff{FrozenID: frozen.ix.ID(), FrozenURL: deadServer(t)}
	if err := a.Handoff(ctx, frozen.ix.ID(), dead); !errors.Is(err, admin.ErrUnavailable) {
		t.Errorf("handoff from an unreachable node: %v", err)
	}
}

func TestFreezeAtTheLimit(t *testing.T) {
	n := startNode(t, func(c *Config) { c.FreezePercent, c.DiskQuotaBytes = 1, 1 })
	// The usage is published shortly after the freeze, so wait for both.
	n.eventually("it is frozen at a quota of one byte", func() bool {
		st, err := n.ix.Admin().Status(t.Context())
		return err == nil && st.Frozen && st.Usage >= 100
	})
}

func TestDataDirectoryIsBoundToItsSecret(t *testing.T) {
	var dir string
	secret := bytes.Repeat([]byte{1}, 32)
	n := startNode(t, func(c *Config) { dir, c.IndexSecret = c.DataDir, secret })
	n.stop()
	for name, other := range map[string][]byte{"another": bytes.Repeat([]byte{2}, 32), "none": nil} {
		_, err := Open(Config{DataDir: dir, Key: newKey(t), IndexSecret: other, StoreMemory: 64 << 20})
		if !errors.Is(err, store.ErrOtherSecret) || !strings.Contains(err.Error(), "--index-secret") {
			t.Errorf("%s secret: %v, want one that names the flag", name, err)
		}
	}
	startNode(t, func(c *Config) { c.DataDir, c.IndexSecret = dir, secret })
}

// TestLookupsReturnOnlyDialableAddresses checks that lookups and provider lists contain only dialable addresses, for both main
// and extended providers. A provider that has no such address is still listed.
func TestLookupsReturnOnlyDialableAddresses(t *testing.T) {
	public := []string{"/dns4/node.example.org/tcp/4001", "/dnsaddr/node.example.org", "/ip4/203.0.113.7/tcp/4001", "/ip6/2001:db8::1/udp/4001/quic-v1"}
	private := []string{"/ip4/127.0.0.1/tcp/4001", "/ip4/192.168.1.7/tcp/4001", "/ip4/100.64.0.1/tcp/4001", "/ip6/::1/tcp/4001", "/ip6/fd00::1/tcp/4001",
		"/ip6/::ffff:10.0.0.1/tcp/4001", "/ip6zone/eth0/ip6/fe80::1/tcp/4001", "/dns4/localhost/tcp/4001"}
	never := []string{"/ip4/0.0.0.0/tcp/4001", "/ip6/::/tcp/4001", "/ip6/::ffff:0.0.0.0/tcp/4001"}
	id, extended, bare := peer.ID("provider-0001"), peer.ID("provider-0002"), peer.ID("provider-0003")
	for _, allow := range []bool{false, true} {
		n := startNode(t, func(c *Config) { c.AllowPrivate = allow })
		all := slices.Concat(never, public, private)
		ad := storefill.NewChain(id, id).Next(facts.Addition, "c", "m")
		ad.Addrs = all
		ad.Extension = &facts.Extension{Providers: []facts.ExtendedProvider{{ID: extended, Addrs: all}, {ID: bare, Addrs: never}}}
		succeed(t, storefill.Apply(n.ix.store.Reader, id, ad, testMH(1)))
		want := public
		if allow {
			want = slices.Concat(public, private)
		}
		told := map[peer.ID][]string{id: want, extended: want, bare: {}}
		found := make(map[peer.ID][]string)
		for r, err := range n.ix.Finder().Find(t.Context(), testMH(1)) {
			if err != nil {
				t.Fatal(err)
			}
			found[r.Provider.ID] = text.All(r.Provider.Addrs)
		}
		if diff := cmp.Diff(told, found); diff != "" {
			t.Errorf("allowed %v, found (-want +got):\n%s", allow, diff)
		}
		p, err := n.ix.Finder().Provider(t.Context(), id)
		if err != nil {
			t.Fatal(err)
		}
		listed := map[peer.ID][]string{id: text.All(p.AddrInfo.Addrs)}
		for _, set := range p.ExtendedProviders.Contextual {
			for _, x := range set.Providers {
				listed[x.ID] = text.All(x.Addrs)
			}
		}
		if diff := cmp.Diff(told, listed); diff != "" {
			t.Errorf("allowed %v, listed (-want +got):\n%s", allow, diff)
		}
	}
}
