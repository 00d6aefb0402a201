package httpclients

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/cluster/lost"
)

// TestClientContactsPoolMembersDirectly checks that requests to pool members bypass the proxy that the environment configures, because
// a corporate proxy may be unable to reach them. Requests to other servers must use the proxy.
func TestClientContactsPoolMembersDirectly(t *testing.T) {
	if Direct().Transport.(plainHost).Proxy != nil {
		t.Error("members are asked through the proxy of the environment")
	}
	if Outside().Transport.(plainHost).Proxy == nil {
		t.Error("other servers are not asked through the proxy of the environment")
	}
}

func TestClientSendsNoRequestForLostMember(t *testing.T) {
	hc := Direct()
	hc.Transport.(plainHost).DialContext = func(_ context.Context, _, addr string) (net.Conn, error) {
		t.Errorf("dialled %s", addr)
		return nil, net.ErrClosed
	}
	resp, err := hc.Post(lost.Indexer("12D3KooW").URL(), "text/plain", strings.NewReader("body"))
	if !errors.Is(err, lost.ErrNoAddress) {
		t.Errorf("got %v, %v; want %v", resp, err, lost.ErrNoAddress)
	}
}

// TestClientAcceptsAbsoluteHostName checks that the trailing dot of a host name is kept for the DNS lookup, but removed from the Host
// header.
func TestClientAcceptsAbsoluteHostName(t *testing.T) {
	hello := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprint(w, r.Host) })
	for _, start := range []func(http.Handler) *httptest.Server{httptest.NewServer, httptest.NewTLSServer} {
		srv := start(hello)
		defer srv.Close()
		hc := Direct()
		defer hc.CloseIdleConnections()
		tr := hc.Transport.(plainHost)
		var dialled string
		tr.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			dialled = addr
			return new(net.Dialer).DialContext(ctx, network, srv.Listener.Addr().String())
		}
		if srv.TLS != nil {
			tr.DialTLSContext, tr.TLSClientConfig = nil, srv.Client().Transport.(*http.Transport).TLSClientConfig
		}
		for url, want := range map[string]string{"example.com.:81": "example.com:81", "example.com.": "example.com", "example.com": "example.com"} {
			scheme, _, _ := strings.Cut(srv.URL, "://")
			resp, err := hc.Get(scheme + "://" + url)
			if err != nil {
				t.Fatal(err)
			}
			got, err := io.ReadAll(resp.Body)
			resp.Body.Close()
			if host, _, _ := strings.Cut(url, ":"); err != nil || string(got) != want || !strings.HasPrefix(dialled, host+":") {
				t.Errorf("%s://%s: Host %s, want %s; dialled %s, %v", scheme, url, got, want, dialled, err)
			}
		}
	}
}
