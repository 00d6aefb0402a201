// Package streams carries the publisher protocol over libp2p streams. [Open] lets an [ipnihttp.Client] reach publishers
// that have no HTTP address. [Listen] and [Serve] serve a chain. The package depends on all of libp2p.
package streams

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/protocol"
	"github.com/libp2p/go-libp2p/p2p/net/connmgr"
	"github.com/libp2p/go-libp2p/p2p/net/gostream"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/multiformats/go-multiaddr"
	"github.com/multiformats/go-multistream"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/network/p2pdial"
)

const (
	// streamConnsLow and streamConnsHigh are the watermarks of the connection manager. When there are more than
	// streamConnsHigh connections, it closes idle ones until streamConnsLow remain.
	streamConnsLow, streamConnsHigh = 64, 128
	streamConnGrace                 = time.Minute
	// streamConnectTimeout covers connecting, the security handshake, multiplexer negotiation and opening the stream.
	streamConnectTimeout = 10 * time.Second
)

// dialer wraps a libp2p host that only makes outgoing connections, by default only to public addresses.
//
// The host is separate from the gossip host and has its own ephemeral identity, for three reasons:
//
//   - The gossip host must be able to dial private addresses that the operator configures, whereas every address here
//     comes from an unsigned announce.
//   - Hostile publishers must not be able to exhaust the resources of gossip.
//   - If the two hosts shared an identity, peers that connect to both would confuse them.
type dialer struct {
	host  host.Host
	dials atomic.Uint64
}

// Open starts a libp2p host for fetching from publishers. allowPrivate permits addresses that are not on the public
// Internet, as in [ipnihttp.ClientConfig]. Close the result after closing the Clients that use it.
func Open(allowPrivate bool) (*ipnihttp.Streams, error) { return open(allowPrivate) }

func open(allowPrivate bool, more ...libp2p.Option) (*ipnihttp.Streams, error) {
	conns, err := connmgr.NewConnManager(streamConnsLow, streamConnsHigh, connmgr.WithGracePeriod(streamConnGrace))
	if err != nil {
		return nil, fmt.Errorf("open libp2p streams: %w", err)
	}
	h, err := p2pdial.Host(allowPrivate, append([]libp2p.Option{libp2p.ConnectionManager(conns)}, more...)...)
	if err != nil {
		return nil, fmt.Errorf("open libp2p streams: %w", err)
	}
	return ipnihttp.NewStreams((&dialer{host: h}).dial, h.Close), nil
}

// dial implements ipnihttp.DialStream. All streams to a peer share one underlying connection.
func (s *dialer) dial(ctx context.Context, to peer.AddrInfo) (net.Conn, multiaddr.Multiaddr, error) {
	ctx, cancel := context.WithTimeout(ctx, streamConnectTimeout)
	defer cancel()
	tag := "fetch-" + strconv.FormatUint(s.dials.Add(1), 36)
	// Keep the connection manager from closing the connection while the stream is in use.
	s.host.ConnManager().Protect(to.ID, tag)
	st, err := s.open(ctx, to)
	if err != nil {
		s.host.ConnManager().Unprotect(to.ID, tag)
		return nil, nil, err
	}
	stream := st.(network.Stream) // gostream's net.Conn embeds the stream
	return &conn{st, stream, func() { s.host.ConnManager().Unprotect(to.ID, tag) }}, stream.Conn().RemoteMultiaddr(), nil
}

func (s *dialer) open(ctx context.Context, to peer.AddrInfo) (net.Conn, error) {
	if s.host.Network().Connectedness(to.ID) != network.Connected {
		if sw, ok := s.host.Network().(*swarm.Swarm); ok {
			sw.Backoff().Clear(to.ID) // the Client and its caller have their own backoff
		}
		if err := p2pdial.Connect(ctx, s.host, to); err != nil {
			return nil, err
		}
	}
	st, err := gostream.Dial(ctx, s.host, to.ID, ipnihttp.StreamProtocol)
	if errors.Is(err, multistream.ErrNotSupported[protocol.ID]{}) {
		return nil, &ipnihttp.DialError{Problem: ipnihttp.ProblemNoStreamHTTP, Err: err}
	}
	if err != nil {
		return nil, fmt.Errorf("open stream: %w", err)
	}
	return st, nil
}

// conn is a stream to a publisher.
type conn struct {
	net.Conn
	stream network.Stream
	closed func()
}

// Close resets the stream, so that the publisher stops sending if the response is incomplete.
func (c *conn) Close() error {
	defer c.closed()
	return c.stream.Reset()
}
