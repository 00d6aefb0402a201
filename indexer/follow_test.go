package indexer

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/ingest/schema"
)

func (n *node) followed() admin.Followed {
	n.t.Helper()
	status, err := n.ix.Node().Node(n.t.Context())
	if err != nil || len(status.Following) != 1 {
		n.t.Fatalf("got %+v and %v, want one followed index", status.Following, err)
	}
	return status.Following[0]
}

// TestFollowingIsMutual runs two indexers that follow each other. FollowInterval is an hour, so a change can arrive in time only
// through the long poll.
func TestFollowingIsMutual(t *testing.T) {
	t.Parallel()
	findA, findB := listenAny(t), listenAny(t)
	a := startNode(t, func(c *Config) {
		c.Find = findA
		c.Follow = []string{base(findB)}
		c.FollowInterval = time.Hour
	})
	b := startNode(t, func(c *Config) {
		c.Find = findB
		c.Follow = []string{base(findA)}
		c.FollowInterval = time.Hour
	})
	awaitHead := func(n *node, p *author) {
		t.Helper()
		start := time.Now()
		n.eventually("the follower has the head", func() bool { return n.ix.store.ProgressSummary(p.info.ID).Mark.Ad == p.head })
		t.Logf("the change arrived after %v", time.Since(start).Round(time.Millisecond))
	}
	one, two := newAuthor(t), newAuthor(t)
	one.publish("kept", "metadata")
	one.publish("removed", "metadata")
	one.index(a)
	awaitHead(b, one)
	two.publish("other", "metadata")
	two.index(b)
	awaitHead(a, two)
	one.publish("removed", "")
	one.index(b)
	awaitHead(a, one)

	one.away.Store(true)
	one.moveToLibp2p()
	one.publish("moved", "metadata")
	one.index(a)
	awaitHead(b, one)
	for _, n := range []*node{a, b} {
		n.wantFound(map[string]string{"kept": "metadata", "other": "metadata", "moved": "metadata"}, "kept", "removed", "other", "moved")
		n.eventually("both publishers are caught up", func() bool {
			s := n.followed()
			return s.Live && s.CaughtUp == 2 && s.Error == ""
		})
	}
}

func TestFollowingAppliesThePolicyAndTheAddressChecks(t *testing.T) {
	t.Parallel()
	first, p := startNode(t, nil), newAuthor(t)
	p.publish("private", "metadata")
	p.index(first)
	second := startNode(t, func(c *Config) {
		c.AllowPrivate = false
		c.Follow = []string{first.find}
	})
	second.eventually("the private address is refused", func() bool {
		return strings.Contains(second.followed().UnreachableError, "--allow-private")
	})
	if err := second.ix.Registry().Block(t.Context(), p.info.ID); err != nil {
		t.Fatal(err)
	}
	second.eventually("the blocked publisher is excluded", func() bool { return second.followed().Excluded == 1 })
	if publishers := second.ix.store.Publishers(); len(publishers) > 0 {
		t.Errorf("the follower has stored the publishers %v, want none", publishers)
	}
}

func TestFollowerReceivesNewContentOfABrokenChain(t *testing.T) {
	t.Parallel()
	first := startNode(t, nil)
	second := startNode(t, func(c *Config) { c.Follow = []string{first.find} })
	for _, lost := range []string{"entries", "advertisement"} {
		p := newAuthor(t)
		p.publish(lost+" intact", "metadata")
		p.index(first)
		p.publish(lost, "metadata")
		block := p.head
		if lost == "entries" {
			chunk, err := (&schema.EntryChunk{Entries: mhsOf(lost)}).Encode(schema.DagJSON)
			if err != nil {
				t.Fatal(err)
			}
			block = p.mem.Put(chunk, schema.DagJSON)
		}
		p.lost.Store(block.String(), true)
		for n := range 4 {
			context := fmt.Sprint("after the lost ", lost, n)
			p.publish(context, "metadata")
			if err := first.ix.ingester.Notify(p.info, p.head); err != nil {
				t.Fatal(err)
			}
			second.awaitContext(context)
		}
	}
}

// awaitContext waits until a lookup finds the content of a context.
func (n *node) awaitContext(context string) {
	n.t.Helper()
	n.eventually(context+" is found", func() bool {
		status, _, _ := n.call(http.MethodGet, n.find+"/multihash/"+mhsOf(context)[0].B58String(), "")
		return status == http.StatusOK
	})
}

func TestFollowerTriesTheProvidersAddresses(t *testing.T) {
	t.Parallel()
	wrong := newAuthor(t).info.Addrs[0] // an address that serves another publisher's chain
	port, _ := wrong.ValueForProtocol(multiaddr.P_TCP)
	var unusable []multiaddr.Multiaddr
	for _, text := range []string{"/ip4/127.0.0.1/udp/%s/quic-v1/webtransport", "/dns4/localhost/tcp/%s/ws", "/ip4/127.0.0.1/tcp/%s/http"} {
		unusable = append(unusable, multiaddr.StringCast(fmt.Sprintf(text, port)))
	}
	var records []find.ProviderInfo
	for _, listed := range [][]multiaddr.Multiaddr{nil, unusable[:1], unusable[1:2], unusable[2:]} {
		for _, overLibp2p := range []bool{false, true} {
			p := newAuthor(t)
			if overLibp2p {
				p.moveToLibp2p()
			}
			p.publish(p.info.ID.String(), "metadata")
			records = append(records, find.ProviderInfo{
				AddrInfo:          peer.AddrInfo{ID: p.info.ID, Addrs: slices.Concat(unusable, unusable, p.info.Addrs)},
				Publisher:         &peer.AddrInfo{ID: p.info.ID, Addrs: listed},
				LastAdvertisement: p.head,
			})
		}
	}
	index := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { api.JSON(w, http.StatusOK, records) }))
	t.Cleanup(index.Close)
	n := startNode(t, func(c *Config) { c.Follow = []string{index.URL} })
	for _, r := range records {
		n.awaitContext(r.AddrInfo.ID.String())
	}
}
