package api

import (
	"context"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/httpclients"
)

// trust makes this process's HTTP clients trust the certificate of srv until the test ends.
func trust(t *testing.T, srv *httptest.Server) {
	t.Helper()
	roots := filepath.Join(t.TempDir(), "roots")
	if err := os.WriteFile(roots, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: srv.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	secure, err := OpenTLS(TLSConfig{Roots: roots})
	if err != nil {
		t.Fatal(err)
	}
	UseTLS(secure)
	t.Cleanup(func() { UseTLS(nil) })
}

// TestClientsShareTLSTrust checks that UseTLS also affects existing clients. A daemon may create clients before it reads its TLS files.
func TestClientsShareTLSTrust(t *testing.T) {
	srv := httptest.NewTLSServer(http.NotFoundHandler())
	defer srv.Close()
	srv.Config.ErrorLog = log.New(io.Discard, "", 0)
	hc := NewHTTPClient()
	defer hc.CloseIdleConnections()
	if _, err := hc.Get(srv.URL); err == nil {
		t.Fatal("a server that no authority vouches for is trusted")
	}
	trust(t, srv)
	resp, err := hc.Get(srv.URL)
	if err != nil {
		t.Fatal(err)
	}
	resp.Body.Close()
}

// TestClientContactsPoolMembersDirectly checks that requests to pool members bypass the proxy that the environment configures, because
// a corporate proxy may be unable to reach them. Requests to other servers must use the proxy.
func TestClientContactsPoolMembersDirectly(t *testing.T) {
	if NewHTTPClient().Transport.(plainHost).Proxy != nil {
		t.Error("members are asked through the proxy of the environment")
	}
	if httpclients.Outside().Transport.(plainHost).Proxy == nil {
		t.Error("other servers are not asked through the proxy of the environment")
	}
}

func TestClientSendsNoRequestForLostMember(t *testing.T) {
	hc := NewHTTPClient()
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
		hc := NewHTTPClient()
		defer hc.CloseIdleConnections()
		tr := hc.Transport.(plainHost)
		var dialled string
		tr.DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
			dialled = addr
			return new(net.Dialer).DialContext(ctx, network, srv.Listener.Addr().String())
		}
		if srv.TLS != nil {
			trust(t, srv)
			tr.DialTLSContext, tr.TLSClientConfig = nil, clientTLS.Load().client()
		}
		for url, want := range map[string]string{"example.com.:81": "example.com:81", "example.com.": "example.com", "example.com": "example.com"} {
			scheme, _, _ := strings.Cut(srv.URL, "://")
			resp, err := hc.Get(scheme + "://" + url)
			if err != nil {
				t.Fatal(err)
			}
			got, err := ReadBody(resp.Body, 100)
			resp.Body.Close()
			if host, _, _ := strings.Cut(url, ":"); err != nil || string(got) != want || !strings.HasPrefix(dialled, host+":") {
				t.Errorf("%s://%s: Host %s, want %s; dialled %s, %v", scheme, url, got, want, dialled, err)
			}
		}
	}
}
