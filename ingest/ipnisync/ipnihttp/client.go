package ipnihttp

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/memo"
)

const (
	// connectTimeout leaves time for a second address within a caller's
	// patience. It holds for name and connection together, and for TLS again.
	connectTimeout = 5 * time.Second
	idleTimeout    = 90 * time.Second
	maxRedirects   = 10 // Go's own default, said here because it is a promise
	maxHeaderBytes = 64 << 10
	maxDrainBytes  = 16 << 10 // of an error's body, to keep the connection

	// maxConnsPerHost bounds the HTTP/1.1 connections to one host and port, which
	// may serve many publishers: none that hangs can take all of it.
	maxConnsPerHost = 2 * maxInFlight
	maxIdlePerHost  = maxInFlight
	maxIdleConns    = 512
	// streamWindowBytes is what the library may buffer of one HTTP/2 answer that
	// is not read. The default is 4 MiB, which would be outside any Budget.
	streamWindowBytes = 256 << 10
	// pingAfter is the silence after which an HTTP/2 connection is tested, so
	// that a dead one does not swallow request after request.
	pingAfter, pingTimeout = 15 * time.Second, 10 * time.Second

	// maxPeers bounds the publishers whose requests are counted together; the ones unused for
	// longest are forgotten.
	maxPeers = 4096
)

// ClientConfig is the configuration of a [Client].
type ClientConfig struct {
	// AllowPrivate permits connections to private, loopback and other addresses
	// that are not on the public Internet. Without it they end in
	// [ErrPrivateAddress]: announces are unsigned, so an attacker could otherwise make
	// this program send requests inside the operator's network. For streams it is
	// package streams that is told.
	AllowPrivate bool
	// RateBytes bounds what is read of one publisher's bodies, bytes a second
	// after decompression, whatever its addresses and however many Publisher
	// objects stand for it. Zero means no bound.
	RateBytes int64
	// MaxTimeout is the longest that a request waits for a response to begin, or for a body to continue.
	// The timeout for a publisher starts at 20 s and triples each time it expires, up to this limit.
	// Zero or negative means [DefaultMaxTimeout].
	MaxTimeout time.Duration
	// Streams reaches publishers over libp2p streams. It belongs to the caller,
	// who closes it after the Client. Nil: only HTTP addresses can be used.
	Streams *Streams
	// UserAgent is the header sent; empty means "signpost".
	UserAgent string
	// Roots are the authorities that may sign the certificates of publishers, asked for
	// at each new connection. Nil, or if it returns nil: those of the system.
	Roots func() *x509.CertPool
}

// Client fetches from any number of publishers over one pool of connections. It uses
// no proxy, since it could not check which address a proxy dials. It is safe for
// concurrent use.
type Client struct {
	http      *http.Client // over TCP
	overlay   *http.Client // over libp2p streams; nil without Streams
	streams   *Streams
	userAgent string
	pause     time.Duration // before the first retry
	peers     *memo.Memo[peer.ID, *peerState]
}

// NewClient returns a client. [Client.Close] it when done.
func NewClient(cfg ClientConfig) *Client {
	if cfg.MaxTimeout <= 0 {
		cfg.MaxTimeout = DefaultMaxTimeout
	}
	c := &Client{
		streams:   cfg.Streams,
		userAgent: cmp.Or(cfg.UserAgent, "signpost"),
		pause:     firstPause,
		peers:     memo.New(maxPeers, func(peer.ID) *peerState { return newPeerState(cfg.RateBytes, cfg.MaxTimeout) }),
		http:      guarded(cfg.AllowPrivate, cfg.Roots),
	}
	if cfg.Streams != nil {
		c.overlay = &http.Client{Transport: cfg.Streams.transport(), CheckRedirect: refuseLeavingTheStream}
	}
	return c
}

func guarded(allowPrivate bool, roots func() *x509.CertPool) *http.Client {
	dialer := &net.Dialer{Timeout: connectTimeout}
	if !allowPrivate {
		dialer.ControlContext = refusePrivate
	}
	return &http.Client{CheckRedirect: boundRedirects, Transport: &http.Transport{
		DialContext:            dialer.DialContext,
		DialTLSContext:         dialTLS(dialer, roots),
		ForceAttemptHTTP2:      true,
		TLSHandshakeTimeout:    connectTimeout,
		IdleConnTimeout:        idleTimeout,
		MaxIdleConns:           maxIdleConns,
		MaxIdleConnsPerHost:    maxIdlePerHost,
		MaxConnsPerHost:        maxConnsPerHost,
		MaxResponseHeaderBytes: maxHeaderBytes,
		HTTP2: &http.HTTP2Config{
			MaxReceiveBufferPerStream: streamWindowBytes,
			SendPingTimeout:           pingAfter,
			PingTimeout:               pingTimeout,
		},
	}}
}

// dialTLS is how connections with TLS are made if other authorities than the system's
// count; else nil.
func dialTLS(dialer *net.Dialer, roots func() *x509.CertPool) func(ctx context.Context, network, addr string) (net.Conn, error) {
	if roots == nil {
		return nil
	}
	both := *dialer
	both.Timeout *= 2 // the handshake counts too
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		d := tls.Dialer{NetDialer: &both, Config: &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots(), NextProtos: []string{"h2", "http/1.1"}}}
		return d.DialContext(ctx, network, addr)
	}
}

// errRedirects marks an answer that leads nowhere; it does not pass by itself.
var errRedirects = errors.New("redirected too often or elsewhere")

func boundRedirects(_ *http.Request, via []*http.Request) error {
	if len(via) > maxRedirects {
		return fmt.Errorf("%w: more than %d redirects", errRedirects, maxRedirects)
	}
	return nil
}

// HTTP is what c fetches with over TCP, for other URLs from untrusted sources. The caller
// has to bound time and the size of bodies.
func (c *Client) HTTP() *http.Client { return c.http }

// Close closes the connections that are not in use.
func (c *Client) Close() {
	c.http.CloseIdleConnections()
	if c.overlay != nil {
		c.overlay.CloseIdleConnections()
	}
}

// NewHTTPClient returns a client for URLs from untrusted sources, which trusts the
// authorities of the system. Without allowPrivate it connects to addresses on the public
// Internet only, also after DNS lookups and redirects, and otherwise returns
// [ErrPrivateAddress]. It uses no proxy. The caller has to bound time and the size of
// bodies.
func NewHTTPClient(allowPrivate bool) *http.Client { return guarded(allowPrivate, nil) }
