package streams

import (
	"bufio"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/crypto"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/p2p/transport/quic"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/network/p2pdial"
)

// memory is an in-memory chain with its publisher's key.
type memory struct {
	*ipnihttp.Memory
	key crypto.PrivKey
}

func newMemory(t testing.TB) memory {
	t.Helper()
	key, _, err := crypto.GenerateEd25519Key(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return memory{ipnihttp.NewMemory(key, ""), key}
}

// chain fills m with n advertisements, and returns their CIDs.
func chain(t testing.TB, m memory, n int) (cids []cid.Cid) {
	t.Helper()
	previous := cid.Undef
	for range n {
		ad := schema.Advertisement{PreviousID: previous, Provider: m.ID().String(), Entries: schema.NoEntries, Metadata: []byte{0xa0, 0x12}}
		if err := ad.Sign(m.key); err != nil {
			t.Fatal(err)
		}
		block, err := ad.Encode(schema.DagJSON)
		if err != nil {
			t.Fatal(err)
		}
		previous = m.Put(block, schema.DagJSON)
		cids = append(cids, previous)
	}
	if err := m.SetHead(previous); err != nil {
		t.Fatal(err)
	}
	return cids
}

func serveTest(t testing.TB, h http.Handler) *httptest.Server {
	t.Helper()
	srv := httptest.NewServer(h)
	t.Cleanup(srv.Close)
	return srv
}

func maddr(t testing.TB, rawURL string) multiaddr.Multiaddr {
	t.Helper()
	u, err := url.Parse(rawURL)
	if err != nil {
		t.Fatal(err)
	}
	a, err := ipnihttp.FromURL(u)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// listenStreams starts a publisher's libp2p host on loopback.
func listenStreams(t *testing.T, m memory, listen ...string) host.Host {
	t.Helper()
	if len(listen) == 0 {
		listen = []string{"/ip4/127.0.0.1/tcp/0"}
	}
	h, err := libp2p.New(libp2p.Identity(m.key), libp2p.ListenAddrStrings(listen...), libp2p.DisableRelay(), libp2p.DisableMetrics(),
		libp2p.Transport(tcp.NewTCPTransport), libp2p.Transport(libp2pquic.NewTransport), libp2p.ForceReachabilityPublic())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := h.Close(); err != nil {
			t.Errorf("close host: %v", err)
		}
	})
	return h
}

// serveStreamsTest serves handler over the libp2p streams of h until the test ends.
func serveStreamsTest(t *testing.T, h host.Host, handler http.Handler) {
	t.Helper()
	ln, err := Listen(h)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var served sync.WaitGroup
	served.Go(func() {
		if err := Serve(ctx, ln, handler); err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	t.Cleanup(func() { cancel(); served.Wait() })
}

func newStreamClient(t *testing.T, allowPrivate bool, more ...libp2p.Option) *ipnihttp.Client {
	t.Helper()
	s, err := open(allowPrivate, more...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Errorf("close streams: %v", err)
		}
	})
	c := ipnihttp.NewClient(ipnihttp.ClientConfig{AllowPrivate: allowPrivate, Streams: s})
	t.Cleanup(c.Close)
	return c
}

func atStreams(t *testing.T, c *ipnihttp.Client, id peer.ID, addrs ...multiaddr.Multiaddr) *ipnihttp.Publisher {
	t.Helper()
	p, err := c.Publisher(peer.AddrInfo{ID: id, Addrs: addrs})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

func isNoStreamHTTP(err error) bool {
	return err != nil && strings.Contains(err.Error(), "publisher serves no "+ipnihttp.Path+" over libp2p streams")
}

// wantProblem checks the result of probing a single address.
func wantProblem(t *testing.T, v ipnihttp.Verdict, want ipnihttp.Problem, words string) {
	t.Helper()
	if len(v.Addresses) != 1 || v.Addresses[0].Problem != want || v.OK != (want == "") || !strings.Contains(v.Addresses[0].Text, words) {
		t.Errorf("got %+v, want %q, %q", v, want, words)
	}
}

// TestLibp2pIsRecognisedWhereHTTPIsExpected checks that a probe recognises a libp2p listener behind an /http address.
func TestLibp2pIsRecognisedWhereHTTPIsExpected(t *testing.T) {
	m := newMemory(t)
	at := listenStreams(t, m).Addrs()[0].Encapsulate(multiaddr.StringCast("/http"))
	v := newStreamClient(t, true).Probe(t.Context(), peer.AddrInfo{ID: m.ID(), Addrs: []multiaddr.Multiaddr{at}})
	wantProblem(t, v, ipnihttp.ProblemNotHTTP, "without /http")
}

func TestPublisherIsFetchedOverStreams(t *testing.T) {
	for _, listen := range []string{"/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1"} {
		t.Run(listen, func(t *testing.T) {
			m := newMemory(t)
			cids := chain(t, m, 50)
			large := make([]byte, schema.MaxBlockBytes)
			largest := m.Put(large, schema.DagCBOR)
			h := listenStreams(t, m, listen)
			serveStreamsTest(t, h, ipnihttp.NewHandler(m))
			p := atStreams(t, newStreamClient(t, true), m.ID(), h.Addrs()...)
			if head, err := p.Head(t.Context()); err != nil || head.Head != cids[49] {
				t.Fatalf("head %+v, %v", head, err)
			}
			var all sync.WaitGroup
			for _, c := range cids {
				all.Go(func() {
					if _, err := p.Block(t.Context(), c, ipnihttp.HintAdvertisement); err != nil {
						t.Error(err)
					}
				})
			}
			all.Wait()
			b := ipnihttp.NewBudget(16 << 20)
			block, err := p.Fetch(t.Context(), largest, ipnihttp.HintEntryChunk, b)
			if err != nil || len(block.Bytes) != len(large) || b.Used() == 0 {
				t.Errorf("%d bytes, %v", len(block.Bytes), err)
			}
			block.Release()
			if !p.Addr().Equal(h.Addrs()[0]) || p.Stats().RTT == 0 {
				t.Errorf("at %s, %+v", p.Addr(), p.Stats())
			}
			if n := len(h.Network().Conns()); n != 1 {
				t.Errorf("%d connections", n)
			}
			missing := schema.LinkOf(schema.DagJSON, []byte("missing"))
			if _, err := p.Block(t.Context(), missing, ""); !errors.Is(err, ipnihttp.ErrNotFound) {
				t.Errorf("missing block: %v", err)
			}
		})
	}
}

func TestHTTPAddressesArePreferredToStreams(t *testing.T) {
	m := newMemory(t)
	cids := chain(t, m, 1)
	h := listenStreams(t, m)
	serveStreamsTest(t, h, http.NotFoundHandler())
	srv := serveTest(t, ipnihttp.NewHandler(m))
	p := atStreams(t, newStreamClient(t, true), m.ID(), h.Addrs()[0], maddr(t, srv.URL))
	if _, err := p.Block(t.Context(), cids[0], ""); err != nil || len(h.Network().Conns()) > 0 {
		t.Errorf("%d stream connections, %v", len(h.Network().Conns()), err)
	}
}

func TestStreamAddressesNeedStreams(t *testing.T) {
	m := newMemory(t)
	a := multiaddr.StringCast("/ip4/192.0.2.1/tcp/4001")
	_, err := ipnihttp.NewClient(ipnihttp.ClientConfig{}).Publisher(peer.AddrInfo{ID: m.ID(), Addrs: []multiaddr.Multiaddr{a}})
	if !errors.Is(err, ipnihttp.ErrNoAddress) || !strings.Contains(err.Error(), "streams are not enabled") {
		t.Errorf("got %v", err)
	}
	c := newStreamClient(t, true)
	other := newMemory(t).ID()
	for _, text := range []string{
		"/ip4/192.0.2.1/tcp/4001/p2p/" + other.String() + "/p2p-circuit", "/ip4/192.0.2.1/tcp/4001/p2p/" + other.String(),
		"/p2p/" + m.ID().String(), "/unix/sock", "/ip4/192.0.2.1", "/ip4/192.0.2.1/udp/4001",
	} {
		if p, err := c.Publisher(peer.AddrInfo{ID: m.ID(), Addrs: []multiaddr.Multiaddr{nil, multiaddr.StringCast(text)}}); !errors.Is(err, ipnihttp.ErrNoAddress) {
			t.Errorf("%s: %v, %v", text, p, err)
		}
	}
	for _, text := range []string{
		"/ip4/192.0.2.1/tcp/4001/p2p/" + m.ID().String(), "/dns4/pub.example.com/tcp/4001", "/dnsaddr/pub.example.com",
		"/ip6/2001:db8::1/udp/4001/quic-v1", "/dns/pub.example.com/tcp/443/tls/ws",
	} {
		if p, err := c.Publisher(peer.AddrInfo{ID: m.ID(), Addrs: []multiaddr.Multiaddr{multiaddr.StringCast(text)}}); err != nil || p.Addr() == nil {
			t.Errorf("%s: %v, %v", text, p, err)
		}
	}
}

func TestDiscoveryPathIsUsed(t *testing.T) {
	m := newMemory(t)
	cids := chain(t, m, 1)
	chainAt := func(prefix string) http.Handler { return http.StripPrefix(prefix, ipnihttp.NewHandler(m)) }
	serveProtocols := func(path, answer string) http.HandlerFunc {
		return func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != path {
				http.NotFound(w, r)
				return
			}
			io.WriteString(w, answer)
		}
	}
	const wellKnown, legacy = "/.well-known/libp2p/protocols", "/.well-known/libp2p"
	for name, tc := range map[string]struct {
		at, answer, prefix string
	}{
		"as we serve it":       {wellKnown, `{"/ipni/v1/ad":{"path":"/ipni/v1/ad"},"/other":{"path":"/"}}`, ""},
		"with a slash":         {wellKnown, `{"/ipni/v1/ad":{"path":"/ipni/v1/ad/"}}`, ""},
		"older place":          {legacy, `{"/ipni/v1/ad":{"path":"/ipni/v1/ad/"}}`, ""},
		"below a path":         {wellKnown, `{"/ipni/v1/ad":{"path":"/some/base/ipni/v1/ad/"}}`, "/some/base"},
		"the path it is below": {wellKnown, `{"/ipni/v1/ad":{"path":"/some/base"}}`, "/some/base"},
		"the root":             {wellKnown, `{"/ipni/v1/ad":{"path":"/"}}`, ""},
		"nothing":              {wellKnown, `{"/ipni/v1/ad":{}}`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			mux := http.NewServeMux()
			mux.Handle("/.well-known/", serveProtocols(tc.at, tc.answer))
			mux.Handle(tc.prefix+ipnihttp.Path+"/", chainAt(tc.prefix))
			h := listenStreams(t, m)
			serveStreamsTest(t, h, mux)
			p := atStreams(t, newStreamClient(t, true), m.ID(), h.Addrs()...)
			for range 2 {
				if _, err := p.Block(t.Context(), cids[0], ""); err != nil {
					t.Fatal(err)
				}
			}
			if n := p.Stats().Requests; n > 4 {
				t.Errorf("%+v: it was not remembered", p.Stats())
			}
		})
	}
}

func TestDiscoveryFailureDoesNotReportMissingBlocks(t *testing.T) {
	m := newMemory(t)
	cids := chain(t, m, 1)
	for name, handler := range map[string]http.HandlerFunc{
		"not found":  http.NotFound,
		"no content": func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(204) },
		"no JSON":    func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "<html>") },
		"no ipni":    func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, `{"/other":{"path":"/"}}`) },
		"too long":   func(w http.ResponseWriter, _ *http.Request) { w.Write(make([]byte, 9<<10)) },
	} {
		t.Run(name, func(t *testing.T) {
			h := listenStreams(t, m)
			serveStreamsTest(t, h, handler)
			p := atStreams(t, newStreamClient(t, true), m.ID(), h.Addrs()...)
			_, err := p.Block(t.Context(), cids[0], "")
			if !isNoStreamHTTP(err) || errors.Is(err, ipnihttp.ErrNotFound) {
				t.Errorf("got %v", err)
			}
			if _, err := p.Head(t.Context()); !isNoStreamHTTP(err) || errors.Is(err, ipnihttp.ErrNoHead) {
				t.Errorf("head: %v", err)
			}
			if s := p.Stats(); s.Requests > 4 || s.Retries > 0 {
				t.Errorf("%+v", s)
			}
		})
	}
	t.Run("data-transfer only", func(t *testing.T) {
		p := atStreams(t, newStreamClient(t, true), m.ID(), listenStreams(t, m).Addrs()...)
		if _, err := p.Block(t.Context(), cids[0], ""); !isNoStreamHTTP(err) || !strings.Contains(err.Error(), "data-transfer") {
			t.Errorf("got %v", err)
		}
	})
}

func TestResetStreamIsTriedAgain(t *testing.T) {
	m := newMemory(t)
	cids := chain(t, m, 1)
	h := listenStreams(t, m)
	serveStreamsTest(t, h, ipnihttp.NewHandler(m))
	p := atStreams(t, newStreamClient(t, true), m.ID(), h.Addrs()...)
	if _, err := p.Head(t.Context()); err != nil {
		t.Fatal(err)
	}
	// From now on the host resets the first stream of each request.
	var streams atomic.Int32
	h.SetStreamHandler(ipnihttp.StreamProtocol, func(s network.Stream) {
		if streams.Add(1)%2 == 1 {
			s.Reset()
			return
		}
		defer s.Close()
		if _, err := http.ReadRequest(bufio.NewReader(s)); err != nil {
			t.Error(err)
		}
		block, _ := m.Block(context.Background(), cids[0])
		fmt.Fprintf(s, "HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%s", len(block), block)
	})
	for range 3 {
		if _, err := p.Block(t.Context(), cids[0], ""); err != nil {
			t.Error(err)
		}
	}
	if n := streams.Load(); n != 6 || p.Stats().Retries != 3 {
		t.Errorf("%d streams, %+v", n, p.Stats())
	}
}

func TestStreamsOnlyGoToPublicAddresses(t *testing.T) {
	m := newMemory(t)
	cids := chain(t, m, 1)
	h := listenStreams(t, m)
	serveStreamsTest(t, h, ipnihttp.NewHandler(m))
	port, err := h.Addrs()[0].ValueForProtocol(multiaddr.P_TCP)
	if err != nil {
		t.Fatal(err)
	}
	c := newStreamClient(t, false)
	for _, host := range []string{"/ip4/127.0.0.1", "/dns4/localhost", "/ip6/::ffff:127.0.0.1"} {
		p := atStreams(t, c, m.ID(), multiaddr.StringCast(host+"/tcp/"+port))
		if _, err := p.Block(t.Context(), cids[0], ""); !errors.Is(err, ipnihttp.ErrPrivateAddress) {
			t.Errorf("%s: %v", host, err)
		}
	}
	if n := len(h.Network().Conns()); n > 0 {
		t.Errorf("%d connections", n)
	}
	g := p2pdial.Gater{}
	for text, public := range map[string]bool{
		"/ip4/8.8.8.8/tcp/4001": true, "/ip6/2606:4700::1/udp/4001/quic-v1": true,
		"/ip4/192.168.1.1/tcp/4001": false, "/ip4/169.254.169.254/udp/80/quic-v1": false, "/ip6zone/eth0/ip6/fe80::1/tcp/1": false,
		"/dns4/example.com/tcp/4001": false, "/dnsaddr/example.com": false, "/ip6/64:ff9b::7f00:1/tcp/1": false,
		"/ip4/8.8.8.8/tcp/4001/p2p/" + m.ID().String() + "/p2p-circuit": false,
	} {
		if got := g.InterceptAddrDial("", multiaddr.StringCast(text)); got != public {
			t.Errorf("%s: dialled %v", text, got)
		}
	}
	if g.InterceptAccept(nil) {
		t.Error("takes connections in")
	}
}

// resolver answers every name with one address.
type resolver struct{ to multiaddr.Multiaddr }

func (r resolver) ResolveDNSAddr(context.Context, peer.ID, multiaddr.Multiaddr, int, int) ([]multiaddr.Multiaddr, error) {
	return []multiaddr.Multiaddr{r.to}, nil
}

func (r resolver) ResolveDNSComponent(context.Context, multiaddr.Multiaddr, int) ([]multiaddr.Multiaddr, error) {
	return []multiaddr.Multiaddr{r.to}, nil
}

func TestStreamNamesAreCheckedAfterResolution(t *testing.T) {
	m := newMemory(t)
	cids := chain(t, m, 1)
	h := listenStreams(t, m)
	serveStreamsTest(t, h, ipnihttp.NewHandler(m))
	names := libp2p.MultiaddrResolver(resolver{h.Addrs()[0]})
	for _, text := range []string{"/dns4/pub.example.com/tcp/4001", "/dnsaddr/pub.example.com"} {
		a := multiaddr.StringCast(text)
		p := atStreams(t, newStreamClient(t, false, names), m.ID(), a)
		if _, err := p.Block(t.Context(), cids[0], ""); !errors.Is(err, ipnihttp.ErrPrivateAddress) {
			t.Errorf("%s: %v", text, err)
		}
		p = atStreams(t, newStreamClient(t, true, names), m.ID(), multiaddr.StringCast("/ip4/127.0.0.1/tcp/1"), a)
		if _, err := p.Block(t.Context(), cids[0], ""); err != nil || !p.Addr().Equal(a) {
			t.Errorf("%s: at %s, %v", text, p.Addr(), err)
		}
	}
}

func TestStreamOfAnotherPeerIsRefused(t *testing.T) {
	m, stranger := newMemory(t), newMemory(t)
	cids := chain(t, m, 1)
	h := listenStreams(t, stranger)
	serveStreamsTest(t, h, ipnihttp.NewHandler(m)) // h serves the right blocks, but has the wrong peer ID
	p := atStreams(t, newStreamClient(t, true), m.ID(), h.Addrs()...)
	if b, err := p.Block(t.Context(), cids[0], ""); err == nil {
		t.Errorf("fetched %q", b)
	}
}

func TestStreamAnswersAreBounded(t *testing.T) {
	m := newMemory(t)
	cids := chain(t, m, 1)
	h := listenStreams(t, m)
	serveStreamsTest(t, h, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasPrefix(r.URL.Path, "/.well-known/"):
			ipnihttp.NewHandler(m).ServeHTTP(w, r)
		case strings.HasSuffix(r.URL.Path, "/head"):
			w.Header().Set("X-Long", strings.Repeat("x", 1<<20))
		default:
			w.Write(make([]byte, schema.MaxBlockBytes+1))
		}
	}))
	p := atStreams(t, newStreamClient(t, true), m.ID(), h.Addrs()...)
	if _, err := p.Block(t.Context(), cids[0], ""); !errors.Is(err, ipnihttp.ErrTooLarge) {
		t.Errorf("got %v", err)
	}
	if _, err := p.Head(t.Context()); err == nil {
		t.Error("took an endless header")
	}
}

func TestStreamRedirectElsewhereIsNotFollowed(t *testing.T) {
	m := newMemory(t)
	var asked atomic.Int32
	secret := serveTest(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) { asked.Add(1) }))
	h := listenStreams(t, m)
	serveStreamsTest(t, h, http.RedirectHandler(secret.URL, http.StatusFound))
	p := atStreams(t, newStreamClient(t, true), m.ID(), h.Addrs()...)
	if _, err := p.Block(t.Context(), cid.NewCidV1(cid.Raw, schema.LinkOf(schema.DagJSON, nil).Hash()), ""); !strings.Contains(err.Error(), "forbidden target") || asked.Load() > 0 {
		t.Errorf("%d requests: %v", asked.Load(), err)
	}
}

// refusing returns an address that refuses connections. Its port stays bound, so that no other process can use it.
func refusing(t *testing.T) multiaddr.Multiaddr {
	t.Helper()
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Close(fd) })
	err = syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	at, nameErr := syscall.Getsockname(fd)
	if err := errors.Join(err, nameErr); err != nil {
		t.Fatal(err)
	}
	return multiaddr.StringCast(fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", at.(*syscall.SockaddrInet4).Port))
}

func TestProbeOverStreams(t *testing.T) {
	m := newMemory(t)
	head := chain(t, m, 1)[0]
	h := listenStreams(t, m)
	c := newStreamClient(t, true)
	ask := func(id peer.ID) ipnihttp.Verdict {
		return c.Probe(t.Context(), peer.AddrInfo{ID: id, Addrs: h.Addrs()})
	}
	wantProblem(t, ask(m.ID()), ipnihttp.ProblemNoStreamHTTP, "data-transfer")
	wantProblem(t, ask(newMemory(t).ID()), ipnihttp.ProblemOtherKey, "peer "+m.ID().String()+" responds there")
	wantProblem(t, newStreamClient(t, false).Probe(t.Context(), peer.AddrInfo{ID: m.ID(), Addrs: h.Addrs()}), ipnihttp.ProblemPrivate, "public")
	serveStreamsTest(t, h, ipnihttp.NewHandler(m))
	v := newStreamClient(t, true).Probe(t.Context(), peer.AddrInfo{ID: m.ID(), Addrs: h.Addrs()})
	wantProblem(t, v, "", head.String())
	wantProblem(t, c.Probe(t.Context(), peer.AddrInfo{ID: newMemory(t).ID(), Addrs: []multiaddr.Multiaddr{refusing(t)}}), ipnihttp.ProblemRefused, "127.0.0.1")
	// Indexers fall back to the libp2p address if the HTTP address fails.
	srv := serveTest(t, http.NotFoundHandler())
	v = newStreamClient(t, true).Probe(t.Context(), peer.AddrInfo{ID: m.ID(), Addrs: append(h.Addrs(), maddr(t, srv.URL))})
	if !v.OK || !v.Addresses[0].OK || v.Addresses[1].Problem != ipnihttp.ProblemNotFound {
		t.Errorf("%+v", v)
	}
}
