package e2e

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

	"github.com/signpost-index/signpost/announce"
	"github.com/signpost-index/signpost/ingest/ipnisync"
	"github.com/signpost-index/signpost/ingest/schema"
)

// The metadata of synthetic ads: transport-bitswap alone, and transport-bitswap plus the HTTP gateway.
var (
	bitswap        = []byte{0x80, 0x12}
	bitswapGateway = []byte{0x80, 0x12, 0xa0, 0x12, 0x00}
)

const providerAddr = "/ip4/192.0.2.1/tcp/4001"

// chain is a test publisher. It keeps its chain in memory and serves it over HTTP from the test process, so a test can serve
// invalid data, stall responses and observe requests.
type chain struct {
	t     testing.TB
	key   crypto.PrivKey
	id    peer.ID
	codec schema.Codec
	mem   *ipnisync.Memory
	head  cid.Cid
	addr  multiaddr.Multiaddr
	made  []cid.Cid // blocks that wire.publish has not copied yet

	leave func()       // shuts the publisher down permanently
	heads atomic.Int64 // the number of requests for the head
	gate  gate
}

// newChain returns a publisher whose key is derived from name.
func newChain(t testing.TB, name string) *chain {
	t.Helper()
	c := &chain{t: t, key: keyOf(t, name), codec: schema.DagJSON}
	c.mem = ipnisync.NewMemory(c.key, announce.DefaultTopic)
	c.id = c.mem.ID()
	c.addr = c.serve(ipnisync.NewHandler(c.mem))
	return c
}

// keyOf derives an ed25519 key from a name.
func keyOf(t testing.TB, name string) crypto.PrivKey {
	t.Helper()
	var seed [32]byte
	copy(seed[:], name)
	key, _, err := crypto.GenerateEd25519Key(rand.NewChaCha8(seed))
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// serveAt is the address on which publishers listen. Tests give hostile publishers a separate IP address, because the daemons apply a
// shared rate limit to all new publishers at one address.
var serveAt = anyPort

// serve serves h until the test ends and returns its address.
func (c *chain) serve(h http.Handler) multiaddr.Multiaddr {
	c.t.Helper()
	srv := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		what := path.Base(r.URL.Path)
		if what == "head" {
			c.heads.Add(1)
		}
		if what != "head" && c.gate.holds(what) {
			w = begin(w)
		}
		if c.gate.pass(r.Context(), what) {
			h.ServeHTTP(w, r)
		}
	}))
	ln, err := net.Listen("tcp", serveAt)
	if err != nil {
		c.t.Fatal(err)
	}
	_ = srv.Listener.Close()
	srv.Listener = ln
	srv.Start()
	c.leave = srv.Close
	c.t.Cleanup(srv.Close)
	c.t.Cleanup(c.gate.letGo)
	return addrOf(c.t, srv.URL)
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

// addrOf converts an HTTP URL to a multiaddr.
func addrOf(t testing.TB, rawURL string) multiaddr.Multiaddr {
	t.Helper()
	u, err := url.Parse(rawURL)
	if err != nil {
		t.Fatal(err)
	}
	addr, err := ipnisync.FromURL(u)
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

// announced returns an announce for the chain's head.
func (c *chain) announced() announce.Announce {
	return announce.Announce{Head: c.head, Publisher: peer.AddrInfo{ID: c.id, Addrs: []multiaddr.Multiaddr{c.addr}}}
}

// announce announces the chain's head to the indexer or assigner at url.
func (c *chain) announce(url string) {
	c.t.Helper()
	send(c.t, url, c.announced())
}

// send sends an announce. Like a real publisher, it retries while the receiver responds with 503.
func send(t testing.TB, url string, a announce.Announce) {
	t.Helper()
	eventually(t, "the announce is taken", func() error { return sendOnce(t, url, a) })
}

// sendOnce sends an announce once. It returns an error if the receiver responds with 503, and fails the test on any other error.
func sendOnce(t testing.TB, url string, a announce.Announce) error {
	t.Helper()
	err := announce.NewSender(client).Send(t.Context(), url, a)
	if status := new(announce.StatusError); err != nil && !(errors.As(err, &status) && status.Code == http.StatusServiceUnavailable) {
		t.Fatal(err)
	}
	return err
}

// block stores the encoded block b and returns its CID. It fails the test if err is not nil, so it can wrap a call of Encode.
func (c *chain) block(b []byte, err error) cid.Cid {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
	link := c.mem.Put(b, c.codec)
	c.made = append(c.made, link)
	return link
}

// entries stores mhs as a linked list of chunks, and returns their CIDs in the order in which an indexer fetches them. The argument per
// is the maximum number of multihashes in a chunk.
func (c *chain) entries(mhs []multihash.Multihash, per int) []cid.Cid {
	c.t.Helper()
	var links []cid.Cid
	next := cid.Undef
	for end := len(mhs); end > 0; {
		begin := (end - 1) / per * per
		next = c.block((&schema.EntryChunk{Entries: mhs[begin:end], Next: next}).Encode(c.codec))
		links = append([]cid.Cid{next}, links...)
		end = begin
	}
	return links
}

// ad returns an unsigned, unlinked ad whose provider is the chain's publisher.
func (c *chain) ad(contextID string, entries cid.Cid) schema.Advertisement {
	return schema.Advertisement{
		Provider: c.id.String(), Addresses: []string{providerAddr},
		Entries: entries, ContextID: []byte(contextID), Metadata: bitswap,
	}
}

// push links the ad to the head, signs it and makes it the head.
func (c *chain) push(ad schema.Advertisement) cid.Cid {
	c.t.Helper()
	ad.PreviousID = c.head
	if err := ad.Sign(c.key); err != nil {
		c.t.Fatal(err)
	}
	return c.pushRaw(ad)
}

// pushRaw makes the ad the head without linking, signing or validating it.
func (c *chain) pushRaw(ad schema.Advertisement) cid.Cid {
	c.t.Helper()
	c.setHead(c.block(ad.Encode(c.codec)))
	return c.head
}

func (c *chain) setHead(head cid.Cid) {
	c.t.Helper()
	c.head = head
	if err := c.mem.SetHead(head); err != nil {
		c.t.Fatal(err)
	}
}

// add publishes mhs under a context, in chunks of 1000.
func (c *chain) add(contextID string, mhs []multihash.Multihash) cid.Cid {
	c.t.Helper()
	return c.push(c.ad(contextID, c.entries(mhs, 1000)[0]))
}

// remove publishes the removal of a context.
func (c *chain) remove(contextID string) cid.Cid {
	c.t.Helper()
	ad := c.ad(contextID, schema.NoEntries)
	ad.IsRm, ad.Metadata = true, nil
	return c.push(ad)
}

// multihashes returns n sha2-256 multihashes that are derived deterministically from seed.
func multihashes(seed string, n int) []multihash.Multihash {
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

// close blocks requests for one resource until letGo is called. The argument what is a CID or "head". The returned channel is closed
// when the first such request arrives.
func (g *gate) close(what string) (reached <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.what, g.reached, g.open = what, make(chan struct{}), make(chan struct{})
	return g.reached
}

// letGo releases the blocked requests, and stops blocking new ones.
func (g *gate) letGo() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.what != "" {
		g.what = ""
		close(g.open)
	}
}

// await waits until the gate has blocked a request. The argument is the channel that gate.close returned.
func (c *chain) await(reached <-chan struct{}) {
	c.t.Helper()
	select {
	case <-reached:
	case <-time.After(patience):
		c.t.Fatalf("nobody has come within %v", patience)
	}
}

// holds reports whether requests for the given resource are blocked.
func (g *gate) holds(what string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.what != "" && g.what == what
}

// pass waits until the gate lets a request for the given resource through. It returns false if the client disconnects first.
func (g *gate) pass(ctx context.Context, what string) bool {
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

// fetchAd fetches an ad from a publisher and verifies its signature.
func fetchAd(t testing.TB, info peer.AddrInfo, c cid.Cid) *schema.Advertisement {
	t.Helper()
	ad, err := func() (*schema.Advertisement, error) {
		hc := ipnisync.NewClient(ipnisync.ClientConfig{AllowPrivate: true})
		defer hc.Close()
		pub, err := hc.Publisher(info)
		if err != nil {
			return nil, err
		}
		block, err := pub.Block(t.Context(), c, ipnisync.HintAdvertisement)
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
