package fastpath_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/internal/network/fastpath"
)

// describeServer responds with what has served the request. The path /cid/slow takes long enough that the server watches for a disconnect.
func describeServer(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == "/cid/slow" {
		time.Sleep(1200 * time.Millisecond)
	}
	isFast := r.Context().Value(http.ServerContextKey) == nil
	fmt.Fprintf(w, "%s fast=%t tls=%t", r.Proto, isFast, r.TLS != nil && r.TLS.HandshakeComplete)
}

// startSecureServer serves describeServer with TLS. It returns the address, and the configuration of a client that trusts the server.
func startSecureServer(t *testing.T) (string, *tls.Config) {
	t.Helper()
	issuer := httptest.NewTLSServer(nil)
	issuer.Close()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{Certificates: issuer.TLS.Certificates, NextProtos: []string{"h2", "http/1.1"}}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() {
		ended <- api.Serve(ctx, tls.NewListener(fastpath.RawListener(ln), config), lookups(describeServer), nil)
	}()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	return ln.Addr().String(), issuer.Client().Transport.(*http.Transport).TLSClientConfig.Clone()
}

// TestLookupsOverTLS checks that one TLS connection serves lookups on the fast path, and stays usable when it passes to net/http.
func TestLookupsOverTLS(t *testing.T) {
	t.Parallel()
	type exchange struct{ path, want string }
	overHTTP1 := []exchange{
		{"/cid/x", "HTTP/1.1 fast=true tls=true"},
		{"/cid/slow", "HTTP/1.1 fast=true tls=true"},
		{"/cid/x", "HTTP/1.1 fast=true tls=true"},
		{"/health", "HTTP/1.1 fast=false tls=true"},
		{"/cid/x", "HTTP/1.1 fast=false tls=true"},
	}
	for _, c := range []struct {
		name      string
		protocols []string
		exchanges []exchange
	}{
		{"without ALPN", nil, overHTTP1},
		{"HTTP/1.1", []string{"http/1.1"}, overHTTP1},
		{"HTTP/2", []string{"h2"}, []exchange{{"/cid/x", "HTTP/2.0 fast=false tls=true"}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			addr, config := startSecureServer(t)
			config.NextProtos = c.protocols
			transport := &http.Transport{TLSClientConfig: config, ForceAttemptHTTP2: c.name == "HTTP/2", MaxConnsPerHost: 1}
			defer transport.CloseIdleConnections()
			conns := make(map[net.Conn]bool)
			trace := &httptrace.ClientTrace{GotConn: func(info httptrace.GotConnInfo) { conns[info.Conn] = true }}
			for _, e := range c.exchanges {
				req, err := http.NewRequestWithContext(httptrace.WithClientTrace(t.Context(), trace), http.MethodGet, "https://"+addr+e.path, nil)
				if err != nil {
					t.Fatal(err)
				}
				resp, err := transport.RoundTrip(req)
				if err != nil {
					t.Fatal(err)
				}
				got, err := io.ReadAll(resp.Body)
				_ = resp.Body.Close()
				if err != nil || string(got) != e.want {
					t.Errorf("%s: got %q and error %v, want %q", e.path, got, err, e.want)
				}
			}
			if len(conns) != 1 {
				t.Errorf("the client needed %d connections, want 1", len(conns))
			}
		})
	}
}

// TestPlainRequestToTLSIsExplained checks that a failed handshake is reported as net/http reports it, and that a client that never starts
// its handshake does not delay the others.
func TestPlainRequestToTLSIsExplained(t *testing.T) {
	t.Parallel()
	addr, _ := startSecureServer(t)
	silent, err := net.Dial("tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	got := talk(t, addr, "GET /cid/x HTTP/1.1\r\nHost: a\r\n\r\n")
	if len(got) != 1 || !strings.Contains(got[0], "HTTP request to an HTTPS server") {
		t.Errorf("got %q, want a response that names the mistake", got)
	}
}
