// Package httpclients creates the HTTP clients of daemons and commands. All of them use the certificates of package clienttls.
package httpclients

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
	"github.com/signpost-index/signpost/internal/network/clienttls"
	"github.com/signpost-index/signpost/internal/network/deadconn"
	"github.com/signpost-index/signpost/internal/network/fastpath"
	"github.com/signpost-index/signpost/internal/network/host"
)

// Limits of all clients.
const (
	dialTimeout    = 10 * time.Second
	headerTimeout  = 30 * time.Second // same as the reference implementation's server timeout
	requestTimeout = time.Minute      // for the entire exchange, unless the context expires earlier
	idlePerHost    = 256              // a frontend sends many requests to few hosts
)

// Direct returns a client that ignores the proxy settings in the environment. It implements api.NewHTTPClient.
func Direct() *http.Client { return clientWith(newTransport(nil)) }

// Member is like Direct, for requests between the daemons of a pool. Its connections fail after a few seconds without a TCP
// acknowledgement, which would be too strict for a command that runs on an operator's laptop. It returns an error instead of a
// response from a server with another protocol number.
func Member(h host.Host) *http.Client {
	t := newTransport(nil)
	if h.DialPool != nil {
		t.DialTLSContext = h.DialPool
	}
	t.DialContext = fastpath.RawDial(deadconn.Probe(h.Network().Dialer(dialTimeout)))
	t.DialTLSContext = deadconn.Probe(t.DialTLSContext)
	return &http.Client{Timeout: requestTimeout, Transport: sameProtocol{plainHost{t, deadconn.NewGuard(t)}}}
}

// sameProtocol is a RoundTripper that sends the protocol number, and checks that of each response.
type sameProtocol struct{ plainHost }

func (s sameProtocol) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get(protocol.Header) != protocol.Number {
		r = r.Clone(r.Context()) // a RoundTripper must not modify the request
		r.Header.Set(protocol.Header, protocol.Number)
	}
	resp, err := s.plainHost.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if err := protocol.Check(r.URL.Path, resp); err != nil {
		_ = resp.Body.Close() // the response is discarded
		return nil, err
	}
	return resp, nil
}

// Outside returns a client for servers outside the pool. It honors HTTP_PROXY, HTTPS_PROXY and NO_PROXY. Call it after api.UseTLS.
func Outside() *http.Client { return clientWith(newTransport(http.ProxyFromEnvironment)) }

func clientWith(t *http.Transport) *http.Client {
	return &http.Client{Timeout: requestTimeout, Transport: plainHost{t, deadconn.NewGuard(t)}}
}

func newTransport(proxy func(*http.Request) (*url.URL, error)) *http.Transport {
	dialer := &net.Dialer{Timeout: dialTimeout, KeepAlive: 30 * time.Second}
	return &http.Transport{
		Proxy:                 proxy,
		DialContext:           dialer.DialContext,
		DialTLSContext:        dialTLS(dialer),
		TLSClientConfig:       clienttls.Config(), // used only for connections through a proxy
		MaxIdleConns:          4 * idlePerHost,
		MaxIdleConnsPerHost:   idlePerHost,
		IdleConnTimeout:       90 * time.Second,
		TLSHandshakeTimeout:   dialTimeout,
		ResponseHeaderTimeout: headerTimeout,
	}
}

// dialTLS returns a dial function that uses the TLS configuration in effect at the time of each dial. The dialer's
// timeout covers both the connection and the handshake.
func dialTLS(dialer *net.Dialer) func(context.Context, string, string) (net.Conn, error) {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		d := tls.Dialer{NetDialer: dialer, Config: clienttls.Config()}
		return d.DialContext(ctx, network, addr)
	}
}

// plainHost is a RoundTripper that removes the trailing dot of a fully qualified name from the Host header, because
// many servers and proxies do not recognize their name with the dot.
//
// plainHost also refuses a request to a lost indexer, so that it causes no DNS query and discloses no token.
type plainHost struct {
	*http.Transport
	guard *deadconn.Guard // sends requests through Transport
}

func (p plainHost) RoundTrip(r *http.Request) (*http.Response, error) {
	name := r.URL.Hostname()
	if lost.IsURL(name) {
		if r.Body != nil {
			_ = r.Body.Close() // required of a RoundTripper
		}
		return nil, lost.ErrNoAddress
	}
	if strings.HasSuffix(name, ".") && (r.Host == "" || r.Host == r.URL.Host) {
		r = r.WithContext(r.Context()) // copy r, because a RoundTripper must not modify the request
		r.Host = strings.TrimSuffix(name, ".")
		if port := r.URL.Port(); port != "" {
			r.Host += ":" + port
		}
	}
	return p.guard.RoundTrip(r)
}
