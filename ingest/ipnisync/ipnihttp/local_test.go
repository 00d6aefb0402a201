package ipnihttp

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
)

func TestLocalClientServesOnlyExplicitlyPrivateAddresses(t *testing.T) {
	var reached atomic.Bool
	private := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { reached.Store(true) }))
	defer private.Close()
	redirector := httptest.NewServer(http.RedirectHandler(private.URL, http.StatusFound))
	defer redirector.Close()
	// newClient returns a client with fake dialers in place of DNS and the Internet. Connections to public.invalid go to the redirector,
	// and all others go to the private server.
	newClient := func(cfg ClientConfig) *Client {
		cfg.Streams = NewStreams(func(context.Context, peer.AddrInfo) (net.Conn, multiaddr.Multiaddr, error) {
			if !cfg.AllowPrivate {
				return nil, nil, ErrPrivateAddress
			}
			conn, err := net.Dial("tcp", private.Listener.Addr().String())
			return conn, nil, err
		}, nil)
		c := NewClient(cfg)
		t.Cleanup(c.Close)
		transport := c.HTTP().Transport.(*http.Transport)
		guarded := transport.DialContext
		transport.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			if addr == "public.invalid:80" {
				return net.Dial(network, redirector.Listener.Addr().String())
			}
			return guarded(ctx, network, private.Listener.Addr().String())
		}
		return c
	}
	client := newClient(ClientConfig{Local: newClient(ClientConfig{AllowPrivate: true})})
	port := private.Listener.Addr().(*net.TCPAddr).Port
	for _, c := range []struct {
		addr    string
		allowed bool
	}{
		// This case leaves an idle connection to the private server. The redirect from public.invalid must not reuse it.
		{fmt.Sprintf("/ip4/127.0.0.1/tcp/%d/http", port), true},
		{fmt.Sprintf("/dns/localhost/tcp/%d/http", port), true},
		{fmt.Sprintf("/ip4/127.0.0.1/tcp/%d", port), true},
		{"/dns/public.invalid/tcp/80/http", false},
		{"/dns/rebound.invalid/tcp/80/http", false},
		{"/dns/rebound.invalid/tcp/80", false},
		{"/dnsaddr/rebound.invalid", false},
		{fmt.Sprintf("/dns/localhost/tcp/%d", port), false},
	} {
		reached.Store(false)
		p, err := client.Publisher(peer.AddrInfo{ID: "publisher", Addrs: []multiaddr.Multiaddr{multiaddr.StringCast(c.addr)}})
		if err != nil {
			t.Fatal(err)
		}
		_, err = p.Head(t.Context())
		if reached.Load() != c.allowed || errors.Is(err, ErrPrivateAddress) == c.allowed {
			t.Errorf("%s: private server reached: %t, error %v; want reached: %t", c.addr, reached.Load(), err, c.allowed)
		}
	}
}
