// Package httpclients exposes HTTP clients from package api to the rest of this module, without adding them to the
// public API. Package api sets the variables.
package httpclients

import (
	"context"
	"crypto/x509"
	"net"
	"net/http"
)

// PoolDialer makes TLS connections with the credentials of a member that has joined its pool with a token.
type PoolDialer interface {
	DialPool(ctx context.Context, network, addr string) (net.Conn, error)
}

var (
	// Member is like api.NewHTTPClient, for requests between the daemons of a pool. Its connections fail after a few
	// seconds without a TCP acknowledgement, which would be too strict for a command that runs on an operator's laptop.
	// The argument is one of the daemon's listeners, or nil. It determines how to connect if it is a [PoolDialer] or a
	// simulated.Network.
	Member func(net.Listener) *http.Client
	// Outside is like api.NewHTTPClient, for servers outside the pool. It honors HTTP_PROXY, HTTPS_PROXY and NO_PROXY.
	// Call it after api.UseTLS.
	Outside func() *http.Client
	// Roots returns the certificate authorities set by api.UseTLS, or nil if only the system's are trusted. It is meant
	// for libraries that open their own connections.
	Roots = func() *x509.CertPool { return nil }
)

// Joined is like Member, for a caller that has no listener.
func Joined(dialer PoolDialer) *http.Client { return Member(Connected(nil, dialer)) }

// Connected returns a listener that is also a PoolDialer.
func Connected(ln net.Listener, dialer PoolDialer) net.Listener {
	return struct {
		net.Listener
		PoolDialer
	}{ln, dialer}
}
