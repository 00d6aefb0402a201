// Package p2pdial creates libp2p hosts for dialing untrusted addresses from announces and advertisements. The hosts
// dial only public addresses, unless the caller allows private ones.
package p2pdial

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/gorilla/websocket"
	"github.com/libp2p/go-libp2p"
	"github.com/libp2p/go-libp2p/core/control"
	"github.com/libp2p/go-libp2p/core/host"
	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/sec"
	"github.com/libp2p/go-libp2p/p2p/muxer/yamux"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"
	"github.com/libp2p/go-libp2p/p2p/transport/quic"
	"github.com/libp2p/go-libp2p/p2p/transport/tcp"
	libp2pwebsocket "github.com/libp2p/go-libp2p/p2p/transport/websocket"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// muxWindowBytes is the maximum amount of data in flight on one stream. No memory budget accounts for these buffers, so
// libp2p's default of 16 MiB would be too much.
const muxWindowBytes = 1 << 20

// Disable WebSocket proxies. A proxy would resolve host names itself, so the Gater could not check the addresses.
func init() { websocket.DefaultDialer.Proxy = nil }

// Host returns a dial-only host with a random identity, which does not listen and offers no services. Unless
// allowPrivate is set, it dials only public addresses.
func Host(allowPrivate bool, more ...libp2p.Option) (host.Host, error) {
	mux := *yamux.DefaultTransport
	mux.MaxStreamWindowSize = muxWindowBytes
	return libp2p.New(append([]libp2p.Option{
		libp2p.RandomIdentity,
		libp2p.NoListenAddrs,
		libp2p.ForceReachabilityPrivate(),
		libp2p.Transport(tcp.NewTCPTransport),
		libp2p.Transport(libp2pquic.NewTransport),
		libp2p.Transport(libp2pwebsocket.New),
		libp2p.Muxer(yamux.ID, &mux),
		libp2p.ConnectionGater(Gater{allowPrivate}),
		// Disable black hole detection, so that dead addresses do not stop the host from dialing others.
		libp2p.UDPBlackHoleSuccessCounter(nil),
		libp2p.IPv6BlackHoleSuccessCounter(nil),
		libp2p.UserAgent("signpost"),
		libp2p.DisableRelay(),
		libp2p.DisableIdentifyAddressDiscovery(),
		libp2p.DisableMetrics(), // the metrics would be added to the global registry
		libp2p.Ping(false),
	}, more...)...)
}

// Connect connects the host h to a peer. If the peer's addresses are private, the error matches
// [ipnihttp.ErrPrivateAddress]. If the addresses are unusable or lead to a different peer, the error wraps an
// *[ipnihttp.DialError].
func Connect(ctx context.Context, h host.Host, to peer.AddrInfo) error {
	err := h.Connect(ctx, to)
	if err == nil {
		return nil
	}
	var mismatch sec.ErrPeerIDMismatch
	switch {
	// The Gater blocked an address, and no other address could be dialed.
	case errors.Is(err, swarm.ErrGaterDisallowedConnection) && errors.Is(err, swarm.ErrNoGoodAddresses):
		return fmt.Errorf("%w: %w", ipnihttp.ErrPrivateAddress, err)
	case errors.As(err, &mismatch):
		err = &ipnihttp.DialError{Problem: ipnihttp.ProblemOtherKey, Peer: mismatch.Actual, Err: err}
	case errors.Is(err, swarm.ErrNoAddresses), errors.Is(err, swarm.ErrNoGoodAddresses):
		err = &ipnihttp.DialError{Problem: ipnihttp.ProblemUnknownHost, Err: err}
	}
	return fmt.Errorf("connect: %w", err)
}

// Gater is the connection gater of a Host. It checks each address immediately before it is dialed, including addresses
// that a peer reports for itself. Names, including /dnsaddr, are already resolved at that point, so DNS rebinding
// cannot bypass the check.
type Gater struct{ AllowPrivate bool }

func (Gater) InterceptPeerDial(peer.ID) bool { return true }

func (g Gater) InterceptAddrDial(_ peer.ID, a multiaddr.Multiaddr) bool {
	if _, err := a.ValueForProtocol(multiaddr.P_CIRCUIT); err == nil {
		return false
	}
	return g.AllowPrivate || isPublicAddr(a)
}

func (Gater) InterceptAccept(network.ConnMultiaddrs) bool { return false }

func (Gater) InterceptSecured(network.Direction, peer.ID, network.ConnMultiaddrs) bool {
	return true
}

func (Gater) InterceptUpgraded(network.Conn) (bool, control.DisconnectReason) { return true, 0 }

// isPublicAddr reports whether a starts with a public IP address. It returns false for DNS names, which are resolved
// before the Gater sees them.
func isPublicAddr(a multiaddr.Multiaddr) bool {
	if len(a) == 0 || a[0].Code() != multiaddr.P_IP4 && a[0].Code() != multiaddr.P_IP6 {
		return false
	}
	ip, ok := netip.AddrFromSlice(a[0].RawValue())
	return ok && ipnihttp.IsPublic(ip)
}
