package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"
	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/e2e/internal/harness"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// handOffWithin is the time limit for handing off all publishers of an indexer.
const handOffWithin = time.Minute

// TestHandoffOfManyPublishersWithinAMinute freezes an indexer with 10,000 publishers. A standby must continue all their chains without
// storing their existing content again. The test uses real processes because the duration depends on CPU time and disk syncs, which
// take no time in package sim.
func TestHandoffOfManyPublishersWithinAMinute(t *testing.T) {
	if !harness.Soak() {
		t.Skip("set SIGNPOST_SOAK=1 to run it; package sim has a smaller form")
	}
	t.Parallel()
	const n = 10_000
	dir := harness.WorkDir(t)
	p := &harness.Pool{Dir: dir, Indexers: []*harness.Indexer{
		harness.StartIndexer(t, dir, "freezes", "--assigned-only"), harness.StartIndexer(t, dir, "takes-over", "--assigned-only"),
	}}
	from, to := p.Indexers[0], p.Indexers[1]
	p.File = harness.WritePoolLines(t, dir, harness.PoolLine(from), harness.PoolLine(to)+" standby")
	p.StartAssigner(t, harness.AnyPort, "--journal", filepath.Join(dir, "journal"))
	p.Frontend = harness.StartFrontend(t, dir, p.File)
	crowd := newCrowd(t, n)
	began := time.Now()
	crowd.announce(t, p.Announce)
	untilHas(t, from, n, func(r admin.PublisherRole) bool { return r.Role == admin.RoleOwner && r.Height == 1 })
	t.Logf("%d publishers were assigned and indexed in %v", n, time.Since(began).Round(time.Millisecond))

	harness.CommandOK(t, "freeze", "--admin", from.Admin)
	began = time.Now()
	untilHas(t, to, n, func(r admin.PublisherRole) bool { return r.Role == admin.RoleOwner && r.Height == 1 })
	untilHas(t, from, n, func(r admin.PublisherRole) bool { return r.Role == admin.RoleHolder })
	took := time.Since(began)
	t.Logf("%d publishers were handed off in %v", n, took.Round(time.Millisecond))
	if took > handOffWithin {
		t.Errorf("the handoff of %d publishers took %v, want %v at most", n, took, handOffWithin)
	}
	crowd.want.MustFind(t, p.Frontend, "after the handoff")
	none := make(harness.Index)
	for mh := range crowd.want {
		none[mh] = nil
	}
	none.MustFind(t, to.Find, "at the new owner, which holds nothing")
}

// untilHas waits until the indexer reports a role, such as owner, for exactly n publishers, and every role satisfies the predicate.
func untilHas(t *testing.T, ix *harness.Indexer, n int, is func(admin.PublisherRole) bool) {
	t.Helper()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(5 * harness.Patience); ; <-tick.C {
		roles, good := ix.Roles(), 0
		for _, r := range roles {
			if is(r) {
				good++
			}
		}
		if good == n && len(roles) == n {
			return
		}
		if time.Now().After(deadline) {
			t.Fatalf("%s has %d publishers, %d as they should be; want %d", ix.Name, len(roles), good, n)
		}
	}
}

// crowd is a large set of publishers with one ad each, which share an HTTP server.
type crowd struct {
	announces []message.Announce
	want      harness.Index
}

func newCrowd(t *testing.T, n int) *crowd {
	t.Helper()
	mux := http.NewServeMux()
	srv := httptest.NewServer(mux)
	t.Cleanup(srv.Close)
	base, err := url.Parse(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	c := &crowd{want: make(harness.Index)}
	for i := range n {
		prefix := fmt.Sprintf("/p%d", i)
		mhs := harness.Multihashes(prefix, 1)
		mem, head := oneAd(t, "one of many "+prefix, mhs)
		mux.Handle(prefix+"/", http.StripPrefix(prefix, ipnihttp.NewHandler(mem)))
		addr, err := ipnihttp.FromURL(base.JoinPath(prefix))
		if err != nil {
			t.Fatal(err)
		}
		c.announces = append(c.announces, message.Announce{Head: head, Publisher: peer.AddrInfo{ID: mem.ID(), Addrs: []multiaddr.Multiaddr{addr}}})
		c.want.With(harness.NewHolding(mem.ID(), []byte("only"), harness.Bitswap), mhs)
	}
	return c
}

// oneAd returns a chain with a single ad, and its head.
func oneAd(t *testing.T, name string, mhs []multihash.Multihash) (*ipnihttp.Memory, cid.Cid) {
	t.Helper()
	key := harness.KeyOf(t, name[strings.LastIndex(name, " ")+1:])
	mem := ipnihttp.NewMemory(key, gossip.DefaultTopic)
	chunk, err := (&schema.EntryChunk{Entries: mhs}).Encode(schema.DagJSON)
	if err != nil {
		t.Fatal(err)
	}
	ad := schema.Advertisement{
		Provider: mem.ID().String(), Addresses: []string{harness.ProviderAddr},
		Entries: mem.Put(chunk, schema.DagJSON), ContextID: []byte("only"), Metadata: harness.Bitswap,
	}
	err = ad.Sign(key)
	block, eerr := ad.Encode(schema.DagJSON)
	if err := errors.Join(err, eerr); err != nil {
		t.Fatal(err)
	}
	head := mem.Put(block, schema.DagJSON)
	if err := mem.SetHead(head); err != nil {
		t.Fatal(err)
	}
	return mem, head
}

func (c *crowd) announce(t *testing.T, url string) {
	t.Helper()
	sender := message.NewSender(harness.Client)
	g := new(errgroup.Group)
	g.SetLimit(harness.Workers)
	for _, a := range c.announces {
		g.Go(func() error { return sender.Send(t.Context(), url, a) })
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
}
