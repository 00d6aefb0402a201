package ingest

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store"
)

// testNetwork runs an ingester with its default timeouts and the real HTTP client, in virtual time.
// Connections are in-memory pipes.
type testNetwork struct {
	*testNode
	t     *testing.T
	conns chan net.Conn
	done  chan struct{}

	mu      sync.Mutex
	servers map[string]*testServer // by host and port
}

func inNetwork(t *testing.T, test func(t *testing.T, n *testNetwork)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n := &testNetwork{t: t, conns: make(chan net.Conn), done: make(chan struct{}), servers: make(map[string]*testServer)}
		srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { n.server(r.Host).ServeHTTP(w, r) })}
		go srv.Serve(n)
		defer srv.Close()
		client := ipnihttp.NewClient(ipnihttp.ClientConfig{})
		client.HTTP().Transport.(*http.Transport).DialContext = n.dial
		defer client.Close()

		st, err := store.Open(store.Config{Dir: "data", FS: vfs.NewMem(), MemoryBytes: 64 << 20})
		if err != nil {
			t.Fatal(err)
		}
		i, err := Open(Config{Store: st, Logger: testLogger(t), Dial: func(ai peer.AddrInfo) (Publisher, error) { return client.Publisher(ai) }})
		if err != nil {
			t.Fatal(err)
		}
		n.testNode = &testNode{t: t, store: st, i: i}
		defer n.close()
		test(t, n)
	})
}

func (n *testNetwork) Addr() net.Addr { return &net.TCPAddr{} }
func (n *testNetwork) Close() error   { close(n.done); return nil }

func (n *testNetwork) Accept() (net.Conn, error) {
	select {
	case conn := <-n.conns:
		return conn, nil
	case <-n.done:
		return nil, net.ErrClosed
	}
}

func (n *testNetwork) dial(_ context.Context, _, host string) (net.Conn, error) {
	if n.server(host).down.Load() {
		return nil, syscall.ECONNREFUSED
	}
	here, there := net.Pipe()
	select {
	case n.conns <- there:
		return here, nil
	case <-n.done:
		return nil, net.ErrClosed
	}
}

func (n *testNetwork) server(host string) *testServer {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.servers[host]
}

// serve serves a chain at a new address.
func (n *testNetwork) serve(c *testChain) *testServer {
	n.mu.Lock()
	defer n.mu.Unlock()
	port := len(n.servers) + 1
	s := &testServer{chain: c, addr: multiaddr.StringCast(fmt.Sprintf("/ip4/127.0.0.1/tcp/%d/http", port))}
	n.servers[fmt.Sprintf("127.0.0.1:%d", port)] = s
	return s
}

// announce announces head at the addresses of servers, which serve the same chain.
func (n *testNetwork) announce(head cid.Cid, servers ...*testServer) {
	n.t.Helper()
	info := peer.AddrInfo{ID: servers[0].chain.id()}
	for _, s := range servers {
		info.Addrs = append(info.Addrs, s.addr)
	}
	if err := n.i.Notify(info, head); err != nil {
		n.t.Fatal(err)
	}
}

func (n *testNetwork) poll(c *testChain) {
	n.t.Helper()
	if err := n.i.Notify(peer.AddrInfo{ID: c.id()}, cid.Undef); err != nil {
		n.t.Fatal(err)
	}
}

// newPublisher returns a chain with one indexed advertisement, and its server.
func (n *testNetwork) newPublisher() (*testChain, *testServer) {
	n.t.Helper()
	c := newTestChain(n.t)
	s := n.serve(c)
	n.announce(c.add("first"), s)
	n.wantIndexedWithin(time.Second, c, "first")
	return c, s
}

// add appends an advertisement whose content is derived from the publisher and contextID.
func (c *testChain) add(contextID string) cid.Cid {
	return c.put(contextID, testMultihashes(c.t, c.id().String()+contextID, 1))
}

func (n *testNetwork) isIndexed(c *testChain, contextID string) bool {
	return len(n.found(testMultihashes(n.t, c.id().String()+contextID, 1)[0])) > 0
}

func (n *testNetwork) wantIndexedWithin(limit time.Duration, c *testChain, contextID string) {
	n.t.Helper()
	for deadline := time.Now().Add(limit); !n.isIndexed(c, contextID); time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			failure, _ := n.store.PublisherError(c.id())
			n.t.Fatalf("%q is not indexed within %v; last error: %s", contextID, limit, failure)
		}
	}
}

// testServer is one address of a publisher.
type testServer struct {
	chain *testChain
	addr  multiaddr.Multiaddr

	down         atomic.Bool
	frozenHead   atomic.Pointer[[]byte] // served instead of the chain's head
	delay        atomic.Pointer[func(*http.Request) time.Duration]
	headRequests atomic.Int64
	batches      atomic.Bool // the server supports lists and batch requests
	faults       sync.Map    // maps a CID string to the http.HandlerFunc for requests that include that CID
}

// freezeHead makes the server keep serving the current head, like a cache or someone who replays it.
func (s *testServer) freezeHead() *testServer {
	response := httptest.NewRecorder()
	ipnihttp.NewHandler(s.chain).ServeHTTP(response, httptest.NewRequest(http.MethodGet, ipnihttp.Path+"/head", nil))
	s.frozenHead.Store(new(response.Body.Bytes()))
	return s
}

// slowDown delays the responses to the requests that match.
func (s *testServer) slowDown(by time.Duration, match func(*http.Request) bool) *testServer {
	s.delay.Store(new(func(r *http.Request) time.Duration {
		if match(r) {
			return by
		}
		return 0
	}))
	return s
}

func anyRequest(*http.Request) bool { return true }
func forHead(r *http.Request) bool  { return path.Base(r.URL.Path) == "head" }

func forBlocks(hint ipnihttp.Hint) func(*http.Request) bool {
	return func(r *http.Request) bool { return r.Header.Get(ipnihttp.HintHeader) == string(hint) }
}

func (s *testServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if s.down.Load() {
		panic(http.ErrAbortHandler)
	}
	if forHead(r) {
		s.headRequests.Add(1)
	}
	if delay := s.delay.Load(); delay != nil && !wait.For(r.Context(), (*delay)(r)) {
		return
	}
	extension := path.Dir(r.URL.Path) != ipnihttp.Path
	if extension && !s.batches.Load() { // like most publishers, this server does not support lists or batch requests
		http.NotFound(w, r)
		return
	}
	for block := range strings.SplitSeq(path.Base(r.URL.Path), ",") {
		if fault, ok := s.faults.Load(block); ok {
			fault.(http.HandlerFunc)(w, r)
			return
		}
	}
	switch head := s.frozenHead.Load(); {
	case head != nil && forHead(r):
		w.Write(*head)
	default:
		ipnihttp.NewHandler(s.chain).ServeHTTP(w, r)
	}
}
