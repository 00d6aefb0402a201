package api

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/network/fair"
	"github.com/signpost-index/signpost/internal/network/fastpath"
)

// relabelingListener makes its first connection appear to come from another client than all later ones. Only Linux has several loopback
// addresses by default.
type relabelingListener struct {
	net.Listener
	accepted atomic.Int32
}

type otherClientConn struct{ net.Conn }

func (otherClientConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1)} }

func (l *relabelingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil && l.accepted.Add(1) == 1 {
		conn = otherClientConn{conn}
	}
	return conn, err
}

func TestClientThatLeaksConnectionsLosesThem(t *testing.T) {
	const capacity = 8
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	for name, test := range map[string]struct {
		scheme, path  string
		http2, silent bool
	}{
		"fast path":       {scheme: "http", path: "/cid/a"},
		"net/http":        {scheme: "http", path: "/"},
		"TLS":             {scheme: "https", path: "/"},
		"HTTP/2":          {scheme: "https", path: "/", http2: true},
		"no request":      {scheme: "http", path: "/cid/a", silent: true},
		"no TLS greeting": {scheme: "https", path: "/", silent: true},
	} {
		t.Run(name, func(t *testing.T) {
			tcp, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				t.Fatal(err)
			}
			var ln net.Listener = &relabelingListener{Listener: tcp}
			if test.scheme == "https" {
				ln = tls.NewListener(ln, &tls.Config{Certificates: certified.TLS.Certificates, NextProtos: []string{"h2", "http/1.1"}})
			}
			h := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				_, _ = io.WriteString(w, fair.Client(r.Context()).String())
			})
			ctx, cancel := context.WithCancel(t.Context())
			stopped := make(chan error, 1)
			go func() { stopped <- serve(ctx, nil, ln, fastpath.Handler{Handler: h}, nil, capacity) }()
			t.Cleanup(func() { <-stopped })
			t.Cleanup(cancel)

			newClient := func() *http.Client {
				transport := certified.Client().Transport.(*http.Transport).Clone()
				transport.TLSClientConfig.NextProtos = nil
				transport.TLSNextProto = nil
				transport.ForceAttemptHTTP2 = test.http2
				t.Cleanup(transport.CloseIdleConnections)
				return &http.Client{Transport: transport, Timeout: time.Minute}
			}
			get := func(client *http.Client) string {
				resp, err := client.Get(test.scheme + "://" + tcp.Addr().String() + test.path)
				if err != nil {
					t.Fatal(err)
				}
				defer resp.Body.Close()
				if isHTTP2 := resp.ProtoMajor == 2; isHTTP2 != test.http2 {
					t.Fatalf("got the wrong protocol %s", resp.Proto)
				}
				body, _ := io.ReadAll(resp.Body)
				return string(body)
			}
			other := newClient()
			get(other)
			var first net.Conn
			for n := range 3 * capacity {
				if n > 0 && !test.silent {
					get(newClient())
					continue
				}
				conn, err := net.Dial("tcp", tcp.Addr().String())
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()
				if n == 0 {
					first = conn
				}
			}
			get(newClient())
			if got := get(other); got != "192.0.2.1" {
				t.Errorf("the other client was identified as %s, so it has lost its connection", got)
			}
			_ = first.SetReadDeadline(time.Now().Add(readHeaderTimeout / 2))
			if _, err := first.Read(make([]byte, 1)); err != io.EOF {
				t.Errorf("reading the first leaked connection: got %v, want EOF", err)
			}
		})
	}
}

func TestTrustedProxyIdentifiesClientsWithoutARate(t *testing.T) {
	limit := NewLimit(LimitConfig{TrustedProxies: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}})
	var got netip.Addr
	h := limit.Handler(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = fair.Client(r.Context()) }))
	r := httptest.NewRequest(http.MethodGet, "/signpost/v1/heads", nil)
	r.Header.Set("X-Forwarded-For", "198.51.100.7")
	h.ServeHTTP(httptest.NewRecorder(), r)
	if got.String() != "198.51.100.7" || !limit.Unlimited() {
		t.Errorf("got the client %v and Unlimited() = %t, want the forwarded address and no limit", got, limit.Unlimited())
	}
}
