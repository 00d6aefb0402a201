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

	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/network/fastpath"
)

const (
	// connectTimeout limits DNS resolution and the TCP connection together, and applies again to the TLS handshake. It
	// is short so that a caller has time to try a second address.
	connectTimeout = 5 * time.Second
	idleTimeout    = 90 * time.Second
	maxRedirects   = 10 // same as the net/http default, but explicit because it is documented
	maxHeaderBytes = 64 << 10
	maxDrainBytes  = 16 << 10 // how much of an error response is read so that the connection can be reused

	// maxConnsPerHost limits the HTTP/1.1 connections to one host and port. A host may serve many publishers, so the
	// limit is high enough that a single hanging publisher cannot use all connections.
	maxConnsPerHost = 2 * maxInFlight
	maxIdlePerHost  = maxInFlight
	maxIdleConns    = 512
	// streamWindowBytes is how much unread data net/http may buffer for one HTTP/2 response. This memory is not charged
	// to any Budget, so it is set well below the default of 4 MiB.
	streamWindowBytes = 256 << 10
	// pingAfter is how long an HTTP/2 connection may receive nothing before the client checks it with a ping. Without
	// the check, the client would keep sending requests on a dead connection.
	pingAfter, pingTimeout = 15 * time.Second, 10 * time.Second

	// maxPeers is the maximum number of publishers for which a Client keeps a peerState. The least recently used ones
	// are evicted.
	maxPeers = 4096
)

// ClientConfig is the configuration of a [Client].
type ClientConfig struct {
	// AllowPrivate permits connections to private, loopback and other addresses that are not on the public Internet. If
	// it is false, such connections fail with [ErrPrivateAddress]. Announces are unsigned, so an attacker could
	// otherwise make the client send requests into the operator's network. This field does not affect libp2p streams;
	// package streams has its own setting.
	AllowPrivate bool
	// Local, if it is not nil, makes the connections to publisher addresses that are explicitly private: a non-public IP
	// address, or localhost over HTTP. If only Local allows private addresses, local publishers work, but no other address
	// can lead to a private one through DNS, a redirect or libp2p. The caller owns Local.
	Local *Client
	// RateBytes limits the download rate from each publisher, in bytes per second after decompression. The limit is
	// shared by all addresses and all Publisher values with the same peer ID. Zero means no limit.
	RateBytes int64
	// MaxTimeout is the maximum time that a request waits for the response headers or for more of the body. The timeout
	// for a publisher starts at 20 s and triples each time it expires, up to this limit. Zero or negative means
	// [DefaultMaxTimeout].
	MaxTimeout time.Duration
	// Streams is used to reach publishers over libp2p streams. If it is nil, only HTTP addresses can be used. The
	// caller owns it and must close it after closing the Client.
	Streams *Streams
	// UserAgent is the User-Agent header of requests. Empty means "signpost".
	UserAgent string
	// Roots returns the certificate authorities that are trusted for publishers' TLS certificates. It is called for
	// each new connection. If Roots is nil or returns nil, the system roots are used.
	Roots func() *x509.CertPool
}

// Client fetches from any number of publishers over a shared connection pool. It never uses a proxy, because it could
// not check which address the proxy connects to. It is safe for concurrent use.
type Client struct {
	http      *http.Client // over TCP
	overlay   *http.Client // over libp2p streams; nil without Streams
	streams   *Streams
	local     *Client // may be nil
	userAgent string
	pause     time.Duration // backoff before the first retry
	peers     *memo.Memo[peer.ID, *peerState]
}

// NewClient returns a new Client. The caller should call [Client.Close] when done.
func NewClient(cfg ClientConfig) *Client {
	if cfg.MaxTimeout <= 0 {
		cfg.MaxTimeout = DefaultMaxTimeout
	}
	c := &Client{
		streams:   cfg.Streams,
		local:     cfg.Local,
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
	dial := fastpath.RawDial(dialer.DialContext)
	return &http.Client{CheckRedirect: boundRedirects, Transport: &http.Transport{
		DialContext:            dial,
		DialTLSContext:         dialTLS(dial, roots),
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

// dialTLS returns a TLS dial function that trusts the certificate authorities from rootCAs. If rootCAs is nil, dialTLS
// returns nil, which selects the default behavior of net/http.
func dialTLS(dial fastpath.DialFunc, rootCAs func() *x509.CertPool) fastpath.DialFunc {
	if rootCAs == nil {
		return nil
	}
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		host, _, err := net.SplitHostPort(addr)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, 2*connectTimeout) // for the connection and the handshake
		defer cancel()
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		cfg := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12, RootCAs: rootCAs(), NextProtos: []string{"h2", "http/1.1"}}
		secure := tls.Client(conn, cfg)
		if err := secure.HandshakeContext(ctx); err != nil {
			_ = conn.Close()
			return nil, err
		}
		return secure, nil
	}
}

// errRedirects indicates too many redirects or a redirect to a forbidden target. The request is not retried.
var errRedirects = errors.New("too many redirects, or a redirect to a forbidden target")

func boundRedirects(_ *http.Request, via []*http.Request) error {
	if len(via) > maxRedirects {
		return fmt.Errorf("%w: more than %d redirects", errRedirects, maxRedirects)
	}
	return nil
}

// HTTP returns the client that c uses over TCP. It enforces the same address restrictions, so it is suitable for other
// URLs from untrusted sources. The caller must limit request time and response size.
func (c *Client) HTTP() *http.Client { return c.http }

// Close closes idle connections.
func (c *Client) Close() {
	c.http.CloseIdleConnections()
	if c.overlay != nil {
		c.overlay.CloseIdleConnections()
	}
}

// NewHTTPClient returns an HTTP client for URLs from untrusted sources. It trusts the system's certificate authorities
// and never uses a proxy. The caller must limit request time and response size.
//
// Unless allowPrivate is true, the client connects only to addresses on the public Internet, and fails with
// [ErrPrivateAddress] otherwise. The check applies after DNS resolution and to every redirect.
func NewHTTPClient(allowPrivate bool) *http.Client { return guarded(allowPrivate, nil) }
