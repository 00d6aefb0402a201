package indexer

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/ipnisync/streams"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/features/adstatus"
)

// moveToHTTP serves the author's chain at a new port, below prefix, and returns a function that takes it offline.
func (a *author) moveToHTTP(prefix string) (stop func()) {
	var stopped atomic.Bool
	chain := http.StripPrefix(prefix, ipnihttp.NewHandler(a.mem))
	a.info = serveAs(a.t, a.mem, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if stopped.Load() {
			http.NotFound(w, r)
			return
		}
		chain.ServeHTTP(w, r)
	}))
	if prefix != "" {
		a.info.Addrs[0] = a.info.Addrs[0].Encapsulate(multiaddr.StringCast("/http-path" + prefix))
	}
	return func() { stopped.Store(true) }
}

// moveToLibp2p serves the author's chain from a new libp2p host, and returns a function that takes it offline.
func (a *author) moveToLibp2p() (stop func()) {
	h, err := libp2p.New(libp2p.Identity(a.key), libp2p.ListenAddrStrings("/ip4/127.0.0.1/tcp/0"),
		libp2p.DisableRelay(), libp2p.DisableMetrics())
	if err != nil {
		a.t.Fatal(err)
	}
	ln, err := streams.Listen(h)
	if err != nil {
		a.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- streams.Serve(ctx, ln, ipnihttp.NewHandler(a.mem)) }()
	stop = sync.OnceFunc(func() {
		cancel()
		if err := errors.Join(<-served, h.Close()); err != nil {
			a.t.Error(err)
		}
	})
	a.t.Cleanup(stop)
	a.info = peer.AddrInfo{ID: h.ID(), Addrs: h.Addrs()}
	return stop
}

// waitUses waits until the indexer fetches from the author's current address.
func (n *node) waitUses(a *author) {
	n.t.Helper()
	want := a.info.Addrs[0].String()
	n.eventually("the indexer uses "+want, func() bool { return n.ix.store.PublisherAddrs(a.info.ID)[0] == want })
}

// wantStatus waits until the output of "signpost status" for the author contains all words.
func (n *node) wantStatus(a *author, words ...string) {
	n.t.Helper()
	var said string
	defer func() { n.t.Logf("status: %s", said) }()
	n.eventually("the status says "+strings.Join(words, ", "), func() bool {
		report, _ := adstatus.Explain(n.t.Context(), n.ix.Finder(), adstatus.NewClient(n.find, http.DefaultClient), a.info.ID.String())
		said = strings.Join(report.Lines, " ")
		for _, word := range words {
			if !strings.Contains(said, word) {
				return false
			}
		}
		return true
	})
}

func (n *node) probe(a *author) (verdict ipnihttp.Verdict) {
	n.t.Helper()
	body, err := message.NewSender(http.DefaultClient).SendProbe(n.t.Context(), n.ingest, message.Announce{Head: a.head, Publisher: a.info})
	if err == nil {
		err = json.Unmarshal(body, &verdict)
	}
	if err != nil {
		n.t.Fatal(err)
	}
	return verdict
}

func TestMoveOfAddressOrTransportTakesEffect(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	n := startNode(t, func(c *Config) { c.DataDir = dir })
	a := newAuthor(t)
	first := a.info
	a.publish("first", "m")
	a.index(n)
	stop := func() { a.away.Store(true) }
	for _, move := range []func() func(){
		func() func() { return a.moveToHTTP("/chain") },
		a.moveToLibp2p,
		a.moveToLibp2p,
		func() func() {
			a.info = first
			a.away.Store(false)
			return func() { a.away.Store(true) }
		},
		a.moveToLibp2p,
	} {
		stop()
		stop = move()
		a.index(n)
		n.waitUses(a)
	}
	n.stop()
	a.publish("second", "m")
	n = startNode(t, func(c *Config) { c.DataDir = dir })
	n.eventually("the restarted indexer finds the new head", func() bool { return n.ix.store.ProgressSummary(a.info.ID).Mark.Ad == a.head })
}

// TestLibp2pAddressAnnouncedWhileTheOldHostRunsIsUsedLater announces a new address while the indexer is still connected to the same peer at
// the old one. The indexer cannot try the new address yet, so it must store the address and use it once that connection has closed.
func TestLibp2pAddressAnnouncedWhileTheOldHostRunsIsUsedLater(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	a := newAuthor(t)
	stopOld := a.moveToLibp2p()
	a.publish("content", "m")
	a.index(n)
	a.moveToLibp2p()
	a.index(n)
	n.eventually("the new address is stored", func() bool { return len(n.ix.store.PublisherAddrs(a.info.ID)) == 2 })
	stopOld()
	n.ix.liveness.Sync(peer.AddrInfo{ID: a.info.ID})
	n.waitUses(a)
}

func TestHoldersAndFrozenIndexersFollowAMove(t *testing.T) {
	t.Parallel()
	a := newAuthor(t)
	a.publish("content", "m")
	holder, frozen := startNode(t, pooled), startNode(t, nil)
	out, err := holder.roleClient().Open(t.Context(), []peer.ID{a.info.ID})
	wantAll(t, out, err)
	a.index(holder, frozen)
	if err := errors.Join(holder.stopStoring(a.info.ID), frozen.ix.store.Freeze(time.Now())); err != nil {
		t.Fatal(err)
	}
	a.away.Store(true)
	a.moveToHTTP("")
	a.index(holder, frozen)
	holder.waitUses(a)
	frozen.waitUses(a)
}

func TestMoveAnnouncedByGossipTakesEffect(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(c *Config) { c.Gossip = &gossip.Config{Key: c.Key, Listen: []string{"/ip4/127.0.0.1/tcp/0"}} })
	a := newAuthor(t)
	a.publish("content", "m")
	a.index(n)
	peers, err := peer.AddrInfosFromP2pAddrs(n.ix.P2PAddrs()...)
	if err != nil {
		t.Fatal(err)
	}
	g, err := gossip.Open(gossip.Config{Key: a.key, Peers: peers})
	if err != nil {
		t.Fatal(err)
	}
	defer g.Close()
	a.away.Store(true)
	a.moveToHTTP("")
	// Gossip may lose a message while the peers connect, so the announce is repeated. Its extra data varies, because gossip drops
	// duplicate messages.
	var extra []byte
	n.eventually("the indexer uses the new address", func() bool {
		extra = time.Now().AppendFormat(extra[:0], time.TimeOnly)
		if err := g.Publish(t.Context(), &message.Message{Cid: a.head, Addrs: a.info.Addrs, ExtraData: extra}); err != nil {
			t.Fatal(err)
		}
		return n.ix.store.PublisherAddrs(a.info.ID)[0] == a.info.Addrs[0].String()
	})
}

func TestInactivePublisherReturnsWithTheSameHead(t *testing.T) {
	t.Parallel()
	for name, comeBack := range map[string]func(*author){
		"at a new address":    func(a *author) { a.moveToHTTP("") },
		"at the same address": func(a *author) { a.away.Store(false) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startNode(t, nil)
			a := newAuthor(t)
			a.publish("content", "m")
			a.index(n)
			a.away.Store(true)
			n.ix.liveness.SetSilence(a.info.ID, DefaultPollInterval+DefaultDeactivateAfter)
			n.wantStatus(a, "has not reached the publisher", "announce its current address")
			n.wantFound(map[string]string{}, "content")

			comeBack(a)
			a.index(n)
			n.wantStatus(a, "Clients find all of its content.")
			n.wantFound(map[string]string{"content": "m"}, "content")
		})
	}
}

func TestStatusRecoversAfterAMove(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	a := newAuthor(t)
	a.publish("content", "m")
	a.index(n)
	a.away.Store(true)
	n.ix.liveness.Sync(peer.AddrInfo{ID: a.info.ID})
	n.wantStatus(a, "sync with the publisher failed")
	a.moveToHTTP("")
	a.index(n)
	n.wantStatus(a, "Clients find all of its content.")
}

func TestStatusAndProbeReportSlowEntries(t *testing.T) {
	t.Parallel()
	n := startNode(t, func(c *Config) { c.FetchTimeout = 2 * time.Second })
	a := newAuthor(t)
	a.publish("slow", "m")
	block, err := (&schema.EntryChunk{Entries: mhsOf("slow")}).Encode(schema.DagJSON)
	if err != nil {
		t.Fatal(err)
	}
	chain := ipnihttp.NewHandler(a.mem)
	a.info = serveAs(t, a.mem, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case path.Dir(r.URL.Path) != ipnihttp.Path:
			http.NotFound(w, r)
		case path.Base(r.URL.Path) == schema.LinkOf(schema.DagJSON, block).String():
			<-r.Context().Done()
		default:
			chain.ServeHTTP(w, r)
		}
	}))
	defer n.stop() // stop the indexer first, because closing the server waits for the indexer's requests
	if v := n.probe(a); v.OK || !strings.Contains(v.Summary, "too slow with the entries") {
		t.Errorf("probe: got %+v, want slow entries", v)
	}
	n.wantStatus(a, "cannot be fetched", "took more than 2s to respond")

	a.publish("quick", "m")
	if v := n.probe(a); strings.Contains(v.Summary, "all is well") || !strings.Contains(v.Summary, "took more than 2s to respond") {
		t.Errorf("probe with a quick newest advertisement: got %q, want the timeout of the older one", v.Summary)
	}
}

func TestProbeReportsAHeadThatLags(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	a := newAuthor(t)
	a.publish("first", "m")
	a.publish("second", "m")
	if err := a.mem.SetHead(a.ads[0]); err != nil {
		t.Fatal(err)
	}
	if v := n.probe(a); !v.OK || !strings.Contains(v.Summary, "not the announced "+a.head.String()) {
		t.Errorf("got %+v, want a remark about the head", v)
	}
}
