package ipnihttp

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
)

const (
	// StreamProtocol is the libp2p protocol ID for HTTP/1.1 over a stream
	// (https://github.com/libp2p/specs/tree/master/http).
	//
	// This is an implementation detail of Signpost.
	StreamProtocol = "/http/1.1"
	// maxProtocolsBytes is the maximum size of a protocol discovery response.
	maxProtocolsBytes = 8 << 10
)

// errNoStreamHTTP means that the libp2p peer is reachable but does not support this protocol.
var errNoStreamHTTP = errors.New("publisher serves no " + Path +
	" over libp2p streams (data-transfer, the older protocol, is not supported)")

// Streams is the transport that reaches publishers over libp2p streams. Use Open in package streams to create one.
type Streams struct {
	dial  DialStream
	close func() error
}

// DialStream opens a [StreamProtocol] stream to a peer, and returns the stream and the address at which the peer was
// reached. For failures that the provider can fix, it returns a [DialError].
//
// This is an implementation detail of Signpost.
type DialStream func(ctx context.Context, to peer.AddrInfo) (conn net.Conn, at multiaddr.Multiaddr, err error)

// NewStreams returns a Streams from a function that opens streams and a function that implements its Close method.
//
// This is an implementation detail of Signpost.
func NewStreams(dial DialStream, close func() error) *Streams {
	return &Streams{dial, close}
}

// Close closes all connections.
func (s *Streams) Close() error { return s.close() }

// DialError explains why a stream to a publisher could not be opened. Problem is [ProblemUnknownHost],
// [ProblemOtherKey] or [ProblemNoStreamHTTP].
//
// This is an implementation detail of Signpost.
type DialError struct {
	Problem Problem
	Peer    peer.ID // the peer that responded instead; set only for ProblemOtherKey
	Err     error
}

func (e *DialError) Error() string {
	if e.Problem == ProblemNoStreamHTTP {
		return fmt.Sprintf("%v: %v", errNoStreamHTTP, e.Err)
	}
	return e.Err.Error()
}

func (e *DialError) Unwrap() error { return e.Err }

// Is reports whether e and target both mean that the peer does not serve its chain over streams. That is the case if
// e.Problem is [ProblemNoStreamHTTP] and target is the error for failed protocol discovery.
func (e *DialError) Is(target error) bool {
	return target == errNoStreamHTTP && e.Problem == ProblemNoStreamHTTP
}

// dialProblem returns the DialError in err's chain, or the zero value if there is none.
func dialProblem(err error) DialError {
	if d := (*DialError)(nil); errors.As(err, &d) {
		return *d
	}
	return DialError{}
}

// streamTarget holds a publisher's libp2p addresses and records which of them is in use.
type streamTarget struct {
	id    peer.ID
	addrs []multiaddr.Multiaddr // without /p2p
	used  atomic.Pointer[multiaddr.Multiaddr]
}

// address returns the address of the most recent connection, or the first address if there has been none.
func (t *streamTarget) address() multiaddr.Multiaddr {
	return *cmp.Or(t.used.Load(), &t.addrs[0])
}

// connectedTo records which address works, given the remote address of a connection. It records the element of t.addrs
// that matches the remote address. If none matches, it records the remote address itself. That happens when libp2p
// reuses a connection or an address from an earlier request.
func (t *streamTarget) connectedTo(remote multiaddr.Multiaddr) {
	n := slices.IndexFunc(t.addrs, remote.Equal)
	if n < 0 {
		leadsThere := func(a multiaddr.Multiaddr) bool { return mayLeadTo(a, remote) }
		n = slices.IndexFunc(t.addrs, leadsThere)
		if slices.ContainsFunc(t.addrs[n+1:], leadsThere) {
			n = -1 // several names match, and the first may be one that does not work
		}
	}
	switch {
	case n >= 0:
		t.used.Store(&t.addrs[n])
	case len(remote) > 0:
		t.used.Store(&remote)
	}
}

// mayLeadTo reports whether dialing the first address can result in a connection to the second. A DNS name can resolve
// to any address.
func mayLeadTo(a, remote multiaddr.Multiaddr) bool {
	if !startsWithIP(a) {
		return true
	}
	for _, code := range []int{multiaddr.P_IP4, multiaddr.P_IP6, multiaddr.P_TCP, multiaddr.P_UDP} {
		want, err := a.ValueForProtocol(code)
		if err != nil {
			continue
		}
		if got, _ := remote.ValueForProtocol(code); got != want {
			return false
		}
	}
	return true
}

func startsWithIP(a multiaddr.Multiaddr) bool {
	switch a[0].Code() {
	case multiaddr.P_IP4, multiaddr.P_IP6, multiaddr.P_IP6ZONE:
		return true
	}
	return false
}

// streamEndpoint returns a single endpoint for all libp2p addresses of the publisher, or ErrNoAddress if none is
// usable.
func (c *Client) streamEndpoint(info peer.AddrInfo) (*endpoint, error) {
	if c.streams == nil {
		return nil, fmt.Errorf("%w (libp2p streams are not enabled)", ErrNoAddress)
	}
	t := &streamTarget{id: info.ID}
	for _, addr := range info.Addrs {
		a, named := peer.SplitAddr(addr)
		if named != "" && named != info.ID || !canDial(a) || multiaddr.Contains(t.addrs, a) {
			continue
		}
		t.addrs = append(t.addrs, a)
		if len(t.addrs) == maxAddresses {
			break
		}
	}
	if len(t.addrs) == 0 {
		return nil, ErrNoAddress
	}
	hc := c.overlay
	if first := t.addrs[0]; startsWithIP(first) {
		hc = cmp.Or(c.clientFor(first[0].Value()).overlay, hc)
	}
	return &endpoint{hc: hc, userAgent: c.userAgent, peer: c.peers.Of(info.ID), to: t}, nil
}

// targetKey is the context key that passes a request's *streamTarget to the dialer.
type targetKey struct{}

// transport returns an HTTP/1.1 transport over libp2p streams. Each request uses a new stream, as other implementations
// expect. Opening a stream does not cost a round trip.
func (s *Streams) transport() *http.Transport {
	return &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			t, ok := ctx.Value(targetKey{}).(*streamTarget)
			if !ok {
				return nil, errors.New("dial stream: no target")
			}
			conn, at, err := s.dial(ctx, peer.AddrInfo{ID: t.id, Addrs: t.addrs})
			if err == nil {
				t.connectedTo(at)
			}
			return conn, err
		},
		DisableKeepAlives:      true,
		MaxResponseHeaderBytes: maxHeaderBytes,
	}
}

// refuseLeavingTheStream is the redirect policy for streams. It allows only redirects to the same libp2p peer.
func refuseLeavingTheStream(req *http.Request, via []*http.Request) error {
	if req.URL.Scheme != "http" || req.URL.Host != via[0].URL.Host {
		return fmt.Errorf("%w: a request over libp2p was redirected to %s", errRedirects, req.URL)
	}
	return boundRedirects(req, via)
}

// discover asks a libp2p peer for the path at which it serves the protocol. It tries the current well-known URL first,
// and then the URL that older servers use. It returns one or two candidate base URLs, in the order in which to try
// them. The second is nil if there is only one.
func (e *endpoint) discover(ctx context.Context, forHead bool) (long, short *url.URL, err error) {
	root := &url.URL{Scheme: "http", Host: e.to.id.String(), Path: "/"}
	r := request{limitBytes: maxProtocolsBytes, forHead: forHead}
	var first error // the error to report if both URLs fail
	for _, r.resource = range []string{".well-known/libp2p/protocols", ".well-known/libp2p"} {
		a, err := e.get(ctx, root, r)
		if err == nil {
			if long, short, err = streamBases(root, a.body); err == nil {
				return long, short, nil
			}
		}
		first = cmp.Or(first, err)
		if !gotResponse(err) {
			break
		}
	}
	if gotResponse(first) && !isTransient(first) {
		// Use %v to hide the status code, which refers to the discovery request. The caller would otherwise interpret a
		// 404 as a missing block.
		return nil, nil, fmt.Errorf("%w: %v", errNoStreamHTTP, first)
	}
	return nil, nil, fmt.Errorf("discover: %w", first)
}

// streamBases parses a discovery response into candidate base URLs. A server should advertise the protocol's full path,
// which ends in /ipni/v1/ad, but some servers omit that suffix. If the suffix is missing, the first candidate has it
// appended, as in the reference client.
func streamBases(root *url.URL, body []byte) (long, short *url.URL, err error) {
	var protocols map[string]struct {
		Path string `json:"path"`
	}
	if err := json.Unmarshal(body, &protocols); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errImplausible, err)
	}
	p, ok := protocols[Path]
	if !ok {
		return nil, nil, fmt.Errorf("%w: the peer's protocol list does not include %s", errImplausible, Path)
	}
	base := root.JoinPath(p.Path)
	if strings.HasSuffix(strings.TrimSuffix(base.Path, "/"), Path) {
		return base, nil, nil
	}
	return base.JoinPath(Path), base, nil
}

// dialable matches the protocol stacks that the libp2p host can dial: TCP with or without WebSocket, QUIC, and dnsaddr
// names, which may resolve to those. Relay addresses are excluded, because a relay could be used to reach addresses
// that we must not dial.
var dialable = regexp.MustCompile(`^/(dnsaddr|(ip6zone/)?(ip[46]|dns[46]?)/(tcp(/(tls|sni|wss?))*|udp/quic-v1))$`)

func canDial(a multiaddr.Multiaddr) bool {
	protocols := ""
	for _, p := range a.Protocols() {
		protocols += "/" + p.Name
	}
	return dialable.MatchString(protocols)
}
