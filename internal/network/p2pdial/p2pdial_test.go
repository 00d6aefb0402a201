package p2pdial

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"

	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/test"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// TestDialIgnoresProxy checks that dials ignore HTTPS_PROXY. A proxy would resolve an untrusted host name itself, and so bypass the check
// for private addresses.
func TestDialIgnoresProxy(t *testing.T) {
	asked := make(chan string, 9)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		asked <- r.Method + " " + r.Host
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer proxy.Close()
	t.Setenv("HTTPS_PROXY", proxy.URL)
	server := httptest.NewServer(nil)
	defer server.Close()
	_, port, err := net.SplitHostPort(server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	h, err := Host(true)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close()
	to := peer.AddrInfo{ID: test.RandPeerIDFatal(t), Addrs: []multiaddr.Multiaddr{multiaddr.StringCast("/ip4/127.0.0.1/tcp/" + port + "/tls/sni/provider.example/ws")}}
	if err := Connect(t.Context(), h, to); err == nil {
		t.Error("connected to a server that is no peer")
	}
	select {
	case what := <-asked:
		t.Errorf("the proxy was asked: %s", what)
	default:
	}
}

type failing struct {
	host.Host
	err error
}

func (f failing) Connect(context.Context, peer.AddrInfo) error { return f.err }

// TestConnectPrefersErrorOfPublicAddress checks that if a peer has a public address, Connect returns the error of that address
// instead of ErrPrivateAddress.
func TestConnectPrefersErrorOfPublicAddress(t *testing.T) {
	private := swarm.TransportError{Cause: swarm.ErrGaterDisallowedConnection}
	err := Connect(t.Context(), failing{err: &swarm.DialError{DialErrors: []swarm.TransportError{private, {Cause: syscall.ECONNREFUSED}}}}, peer.AddrInfo{})
	if errors.Is(err, ipnihttp.ErrPrivateAddress) || !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("one is public: %v", err)
	}
	err = Connect(t.Context(), failing{err: &swarm.DialError{DialErrors: []swarm.TransportError{private}, Cause: swarm.ErrNoGoodAddresses}}, peer.AddrInfo{})
	if !errors.Is(err, ipnihttp.ErrPrivateAddress) {
		t.Errorf("none is public: %v", err)
	}
}
