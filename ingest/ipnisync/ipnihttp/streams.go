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
	// StreamProtocol is HTTP/1.1 on a libp2p stream
	// (https://github.com/libp2p/specs/tree/master/http).
	StreamProtocol = "/http/1.1"
	// maxProtocolsBytes bounds the answer that lists a publisher's protocols.
	maxProtocolsBytes = 8 << 10
)

// errNoStreamHTTP: the peer is there and does not serve this protocol.
var errNoStreamHTTP = errors.New("publisher serves no " + Path + " over libp2p streams (data-transfer, the older protocol, is not supported)")

// Streams reaches publishers over libp2p streams. Package streams opens it.
type Streams struct {
	*streamFuncs // a pointer keeps Streams comparable
}

type streamFuncs struct {
	dial  DialStream
	close func() error
}

// DialStream opens a stream of StreamProtocol to a peer, and returns the address where it has reached the
// peer. If a provider can mend why there is none, the error is a [DialError].
type DialStream func(ctx context.Context, to peer.AddrInfo) (conn net.Conn, at multiaddr.Multiaddr, err error)

// NewStreams returns Streams that dial, and close, with these functions.
func NewStreams(dial DialStream, close func() error) *Streams {
	return &Streams{&streamFuncs{dial, close}}
}

// Close ends all connections.
func (s *Streams) Close() error { return s.close() }

// DialError is why there is no stream to a publisher: [ProblemUnknownHost], [ProblemOtherKey] or
// [ProblemNoStreamHTTP].
type DialError struct {
	Problem Problem
	Peer    peer.ID // that answers, with ProblemOtherKey
	Err     error
}

func (e *DialError) Error() string {
	if e.Problem == ProblemNoStreamHTTP {
		return fmt.Sprintf("%v: %v", errNoStreamHTTP, e.Err)
	}
	return e.Err.Error()
}

func (e *DialError) Unwrap() error { return e.Err }

// Is makes the error of a peer without the protocol match the one of a peer that does not say where it is.
func (e *DialError) Is(target error) bool {
	return target == errNoStreamHTTP && e.Problem == ProblemNoStreamHTTP
}

// dialProblem is what a DialError in err says; the zero value if there is none.
func dialProblem(err error) DialError {
	if d := (*DialError)(nil); errors.As(err, &d) {
		return *d
	}
	return DialError{}
}

// streamTarget is a publisher as it is reached over streams.
type streamTarget struct {
	id    peer.ID
	addrs []multiaddr.Multiaddr // without /p2p
	used  atomic.Pointer[multiaddr.Multiaddr]
}

// address is the one that a connection went to, or the first.
func (t *streamTarget) address() multiaddr.Multiaddr {
	return *cmp.Or(t.used.Load(), &t.addrs[0])
}

// connectedTo records which address works. libp2p may use a connection or an address that it knows from
// an earlier request; if none of t.addrs can lead to remote, then remote itself is recorded.
func (t *streamTarget) connectedTo(remote multiaddr.Multiaddr) {
	n := slices.IndexFunc(t.addrs, remote.Equal)
	if n < 0 {
		n = slices.IndexFunc(t.addrs, func(a multiaddr.Multiaddr) bool { return mayLeadTo(a, remote) })
	}
	switch {
	case n >= 0:
		t.used.Store(&t.addrs[n])
	case len(remote) > 0:
		t.used.Store(&remote)
	}
}

// mayLeadTo reports whether dialing a can result in a connection to remote. A name can lead anywhere.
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

// streamEndpoint returns the publisher's stream addresses as one endpoint, or
// ErrNoAddress.
func (c *Client) streamEndpoint(info peer.AddrInfo) (*endpoint, error) {
	if c.streams == nil {
		return nil, fmt.Errorf("%w (libp2p streams are not open here)", ErrNoAddress)
	}
	t := &streamTarget{id: info.ID}
	for _, addr := range info.Addrs {
		a, named := peer.SplitAddr(addr)
		if named != "" && named != info.ID || !canDial(a) || multiaddr.Contains(t.addrs, a) {
			continue
		}
		if t.addrs = append(t.addrs, a); len(t.addrs) == maxAddresses {
			break
		}
	}
	if len(t.addrs) == 0 {
		return nil, ErrNoAddress
	}
	return &endpoint{hc: c.overlay, userAgent: c.userAgent, peer: c.peers.Of(info.ID), to: t}, nil
}

// targetKey carries the *streamTarget of a request to the dialler.
type targetKey struct{}

// transport speaks HTTP/1.1 on streams. Each request has its own, as other
// implementations expect; opening one costs no round trip.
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

// refuseLeavingTheStream lets a publisher redirect within its own stream host.
func refuseLeavingTheStream(req *http.Request, via []*http.Request) error {
	if req.URL.Scheme != "http" || req.URL.Host != via[0].URL.Host {
		return fmt.Errorf("%w: from a libp2p stream to %s", errRedirects, req.URL)
	}
	return boundRedirects(req, via)
}

// discover asks over the stream at which path the protocol is served, first at the current well-known
// location and then at that of older servers. short is nil if long is the only candidate.
func (e *endpoint) discover(ctx context.Context, forHead bool) (long, short *url.URL, err error) {
	root := &url.URL{Scheme: "http", Host: e.to.id.String(), Path: "/"}
	r := request{limitBytes: maxProtocolsBytes, forHead: forHead}
	var first error // what the present place says counts
	for _, r.resource = range []string{".well-known/libp2p/protocols", ".well-known/libp2p"} {
		a, err := e.get(ctx, root, r)
		if err == nil {
			if long, short, err = streamBases(root, a.body); err == nil {
				return long, short, nil
			}
		}
		first = cmp.Or(first, err)
		if !answered(err) {
			break
		}
	}
	if answered(first) && !passesSoon(first) {
		// The answer was not about the resource, so its status must not be taken
		// for one that is: 404 would mean that a block is not there.
		return nil, nil, fmt.Errorf("%w: %v", errNoStreamHTTP, first)
	}
	return nil, nil, fmt.Errorf("discover: %w", first)
}

// streamBases reads a discovery answer. The path it gives is that of the
// protocol. Some mean the path below which the protocol's own begins; if it does
// not end in it, that is tried first, as the reference's client does.
func streamBases(root *url.URL, body []byte) (long, short *url.URL, err error) {
	var protocols map[string]struct {
		Path string `json:"path"`
	}
	if err := json.Unmarshal(body, &protocols); err != nil {
		return nil, nil, fmt.Errorf("%w: %w", errImplausible, err)
	}
	p, ok := protocols[Path]
	if !ok {
		return nil, nil, fmt.Errorf("%w: it names no %s", errImplausible, Path)
	}
	base := root.JoinPath(p.Path)
	if strings.HasSuffix(strings.TrimSuffix(base.Path, "/"), Path) {
		return base, nil, nil
	}
	return base.JoinPath(Path), base, nil
}

// dialable matches the protocols of an address that the host has a transport for, or of a name that may
// stand for some: TCP, with WebSocket or without, and QUIC. A relay is none, as it would be asked to dial
// what we must not.
var dialable = regexp.MustCompile(`^/(dnsaddr|(ip6zone/)?(ip[46]|dns[46]?)/(tcp(/(tls|sni|wss?))*|udp/quic-v1))$`)

func canDial(a multiaddr.Multiaddr) bool {
	protocols := ""
	for _, p := range a.Protocols() {
		protocols += "/" + p.Name
	}
	return dialable.MatchString(protocols)
}
