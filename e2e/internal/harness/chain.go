package harness

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"path"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/announce/gossip"
	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
)

// The metadata of synthetic ads: transport-bitswap alone, and transport-bitswap plus the HTTP gateway.
var (
	Bitswap        = []byte{0x80, 0x12}
	BitswapGateway = []byte{0x80, 0x12, 0xa0, 0x12, 0x00}
)

// ProviderAddr is the address in synthetic ads. Nothing listens there.
const ProviderAddr = "/ip4/192.0.2.1/tcp/4001"

// Chain is a test publisher. It keeps its chain in memory and serves it over HTTP from the test process, so a test can serve
// invalid data, stall responses and observe requests.
type Chain struct {
	T     testing.TB
	Key   crypto.PrivKey
	ID    peer.ID
	Codec schema.Codec
	Mem   *ipnihttp.Memory
	Head  cid.Cid
	Addr  multiaddr.Multiaddr
	Made  []cid.Cid // blocks that wire.publish has not copied yet

	Leave func()       // shuts the publisher down permanently
	Heads atomic.Int64 // the number of requests for the head
	Gate  gate
}

// NewChain returns a publisher whose key is derived from name.
func NewChain(t testing.TB, name string) *Chain {
	t.Helper()
	c := &Chain{T: t, Key: KeyOf(t, name), Codec: schema.DagJSON}
	c.Mem = ipnihttp.NewMemory(c.Key, gossip.DefaultTopic)
	c.ID = c.Mem.ID()
	c.Addr = c.Serve(ipnihttp.NewHandler(c.Mem))
	return c
}

// KeyOf derives an ed25519 key from a name.
func KeyOf(t testing.TB, name string) crypto.PrivKey {
	t.Helper()
	var seed [32]byte
	copy(seed[:], name)
	key, _, err := crypto.GenerateEd25519Key(rand.NewChaCha8(seed))
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// ServeAt is the address on which publishers listen. Tests give hostile publishers a separate IP address, because the daemons apply a
// shared rate limit to all new publishers at one address.
var ServeAt = AnyPort

// Serve serves h until the test ends and returns its address.
func (c *Chain) Serve(h http.Handler) multiaddr.Multiaddr {
	c.T.Helper()
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		what := path.Base(r.URL.Path)
		if what == "head" {
			c.Heads.Add(1)
		}
		if what != "head" && c.Gate.holds(what) {
			w = begin(w)
		}
		if c.Gate.Pass(r.Context(), what) {
			h.ServeHTTP(w, r)
		}
	}))
	ln, err := net.Listen("tcp", ServeAt)
	if err != nil {
		c.T.Fatal(err)
	}
	_ = srv.Listener.Close()
	srv.Listener = ln
	srv.Start()
	c.Leave = srv.Close
	c.T.Cleanup(srv.Close)
	c.T.Cleanup(c.Gate.LetGo)
	return AddrOf(c.T, srv.URL)
}

// begun is a ResponseWriter whose header has already been sent.
type begun struct{ http.ResponseWriter }

func (begun) WriteHeader(int) {}

// begin sends the header of a response immediately, before the gate blocks its body. This lets a test stall a fetch for longer: the indexer
// waits ten seconds for a body, but only two seconds for the header of a publisher that is usually fast. A timeout would slow the test
// down, because the indexer then does not retry the ad for a minute.
func begin(w http.ResponseWriter) http.ResponseWriter {
	w.WriteHeader(http.StatusOK)
	_ = http.NewResponseController(w).Flush() // fails only if the client has disconnected
	return begun{w}
}

// AddrOf converts an HTTP URL to a multiaddr.
func AddrOf(t testing.TB, rawURL string) multiaddr.Multiaddr {
	t.Helper()
	u, err := url.Parse(rawURL)
	if err != nil {
		t.Fatal(err)
	}
	addr, err := ipnihttp.FromURL(u)
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// Announced returns an announce for the chain's head.
func (c *Chain) Announced() message.Announce {
	return message.Announce{Head: c.Head, Publisher: peer.AddrInfo{ID: c.ID, Addrs: []multiaddr.Multiaddr{c.Addr}}}
}

// Announce announces the chain's head to the indexer or assigner at url.
func (c *Chain) Announce(url string) {
	c.T.Helper()
	Send(c.T, url, c.Announced())
}

// Send sends an announce. Like a real publisher, it retries while the receiver responds with 503.
func Send(t testing.TB, url string, a message.Announce) {
	t.Helper()
	Eventually(t, "the announce is taken", func() error { return SendOnce(t, url, a) })
}

// SendOnce sends an announce once. It returns an error if the receiver responds with 503, and fails the test on any other error.
func SendOnce(t testing.TB, url string, a message.Announce) error {
	t.Helper()
	err := message.NewSender(Client).Send(t.Context(), url, a)
	if status := new(message.StatusError); err != nil && !(errors.As(err, &status) && status.Code == http.StatusServiceUnavailable) {
		t.Fatal(err)
	}
	return err
}

// Block stores the encoded block b and returns its CID. It fails the test if err is not nil, so it can wrap a call of Encode.
func (c *Chain) Block(b []byte, err error) cid.Cid {
	c.T.Helper()
	if err != nil {
		c.T.Fatal(err)
	}
	link := c.Mem.Put(b, c.Codec)
	c.Made = append(c.Made, link)
	return link
}

// Entries stores mhs as a linked list of chunks, and returns their CIDs in the order in which an indexer fetches them. The argument per
// is the maximum number of multihashes in a chunk.
func (c *Chain) Entries(mhs []multihash.Multihash, per int) []cid.Cid {
	c.T.Helper()
	var links []cid.Cid
	next := cid.Undef
	for end := len(mhs); end > 0; {
		begin := (end - 1) / per * per
		next = c.Block((&schema.EntryChunk{Entries: mhs[begin:end], Next: next}).Encode(c.Codec))
		links = append([]cid.Cid{next}, links...)
		end = begin
	}
	return links
}

// Ad returns an unsigned, unlinked ad whose provider is the chain's publisher.
func (c *Chain) Ad(contextID string, entries cid.Cid) schema.Advertisement {
	return schema.Advertisement{
		Provider: c.ID.String(), Addresses: []string{ProviderAddr},
		Entries: entries, ContextID: []byte(contextID), Metadata: Bitswap,
	}
}

// Push links the ad to the head, signs it and makes it the head.
func (c *Chain) Push(ad schema.Advertisement) cid.Cid {
	c.T.Helper()
	ad.PreviousID = c.Head
	if err := ad.Sign(c.Key); err != nil {
		c.T.Fatal(err)
	}
	return c.PushRaw(ad)
}

// PushRaw makes the ad the head without linking, signing or validating it.
func (c *Chain) PushRaw(ad schema.Advertisement) cid.Cid {
	c.T.Helper()
	c.SetHead(c.Block(ad.Encode(c.Codec)))
	return c.Head
}

// SetHead changes the head that the publisher serves.
func (c *Chain) SetHead(head cid.Cid) {
	c.T.Helper()
	c.Head = head
	if err := c.Mem.SetHead(head); err != nil {
		c.T.Fatal(err)
	}
}

// Add publishes mhs under a context, in chunks of 1000.
func (c *Chain) Add(contextID string, mhs []multihash.Multihash) cid.Cid {
	c.T.Helper()
	return c.Push(c.Ad(contextID, c.Entries(mhs, 1000)[0]))
}

// Remove publishes the removal of a context.
func (c *Chain) Remove(contextID string) cid.Cid {
	c.T.Helper()
	ad := c.Ad(contextID, schema.NoEntries)
	ad.IsRm, ad.Metadata = true, nil
	return c.Push(ad)
}

// Multihashes returns n sha2-256 multihashes that are derived deterministically from seed.
func Multihashes(seed string, n int) []multihash.Multihash {
	rnd := rand.NewChaCha8(sha256.Sum256([]byte(seed)))
	const size = 2 + sha256.Size
	all := make([]byte, n*size)
	out := make([]multihash.Multihash, n)
	for i := range out {
		mh := all[i*size : (i+1)*size : (i+1)*size]
		mh[0], mh[1] = multihash.SHA2_256, sha256.Size
		for at := 2; at < size; at += 8 {
			binary.LittleEndian.PutUint64(mh[at:], rnd.Uint64())
		}
		out[i] = mh
	}
	return out
}

// gate lets a test stall a publisher's responses for one resource, which is either a block or the head.
type gate struct {
	mu      sync.Mutex
	what    string
	reached chan struct{} // closed when the first request for the resource arrives
	open    chan struct{} // closed to release the blocked requests
}

// Close blocks requests for one resource until LetGo is called. The argument what is a CID or "head". The returned channel is closed
// when the first such request arrives.
func (g *gate) Close(what string) (reached <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.what, g.reached, g.open = what, make(chan struct{}), make(chan struct{})
	return g.reached
}

// LetGo releases the blocked requests, and stops blocking new ones.
func (g *gate) LetGo() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.what != "" {
		g.what = ""
		close(g.open)
	}
}

// Await waits until the gate has blocked a request. The argument is the channel that gate.close returned.
func (c *Chain) Await(reached <-chan struct{}) {
	c.T.Helper()
	select {
	case <-reached:
	case <-time.After(Patience):
		c.T.Fatalf("nobody has come within %v", Patience)
	}
}

// holds reports whether requests for the given resource are blocked.
func (g *gate) holds(what string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.what != "" && g.what == what
}

// Pass waits until the gate lets a request for the given resource through. It returns false if the client disconnects first.
func (g *gate) Pass(ctx context.Context, what string) bool {
	g.mu.Lock()
	if g.what == "" || g.what != what {
		g.mu.Unlock()
		return true
	}
	select {
	case <-g.reached:
	default:
		close(g.reached)
	}
	open := g.open
	g.mu.Unlock()
	select {
	case <-open:
		return true
	case <-ctx.Done():
		return false
	}
}

// FetchAd fetches an ad from a publisher and verifies its signature.
func FetchAd(t testing.TB, info peer.AddrInfo, c cid.Cid) *schema.Advertisement {
	t.Helper()
	ad, err := func() (*schema.Advertisement, error) {
		hc := ipnihttp.NewClient(ipnihttp.ClientConfig{AllowPrivate: true})
		defer hc.Close()
		pub, err := hc.Publisher(info)
		if err != nil {
			return nil, err
		}
		block, err := pub.Block(t.Context(), c, ipnihttp.HintAdvertisement)
		if err != nil {
			return nil, err
		}
		ad, err := schema.DecodeAdvertisement(c, block)
		if err != nil {
			return nil, err
		}
		_, err = ad.Verify()
		return ad, err
	}()
	if err != nil {
		t.Fatalf("ad %s of %s: %v", c, info.ID, err)
	}
	return ad
}

// FloodPeer derives a peer ID from a name. It needs no key, because nothing in this benchmark is signed.
func FloodPeer(t testing.TB, name string) peer.ID {
	sum := sha256.Sum256([]byte(name))
	mh, err := multihash.Encode(append([]byte{8, 1, 0x12, 32}, sum[:]...), multihash.IDENTITY)
	if err != nil {
		t.Fatal(err)
	}
	return peer.ID(mh)
}

// Genesis returns the oldest advertisement of the chain.
func (c *Chain) Genesis() cid.Cid {
	c.T.Helper()
	for link := c.Head; ; {
		block, err := c.Mem.Block(c.T.Context(), link)
		if err != nil {
			c.T.Fatal(err)
		}
		ad, err := schema.DecodeAdvertisement(link, block)
		if err != nil {
			c.T.Fatal(err)
		}
		if !ad.PreviousID.Defined() {
			return link
		}
		link = ad.PreviousID
	}
}

// AddFor appends an ad to c that names another peer as its provider. The ad has one multihash, which is derived from seed.
func (c *Chain) AddFor(provider peer.ID, seed string) {
	ad := c.Ad(seed, c.Entries(Multihashes(seed, 1), 1)[0])
	ad.Provider = provider.String()
	c.Push(ad)
}

// LoseEntries publishes an advertisement whose entries the publisher does not have.
func (c *Chain) LoseEntries() {
	c.Push(c.Ad("lost entries", cid.NewCidV1(cid.DagJSON, Multihashes("lost entries", 1)[0])))
}

// LoseAd publishes an advertisement that the publisher does not have, which leaves a gap in the chain.
func (c *Chain) LoseAd() {
	c.Head = cid.NewCidV1(cid.DagJSON, Multihashes("lost ad of "+c.ID.String(), 1)[0])
}
