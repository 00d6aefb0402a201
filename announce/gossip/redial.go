package gossip

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"

	"github.com/signpost-index/signpost/internal/base/wait"
)

const (
	// dialTimeout limits one connection attempt, across all addresses of the peer.
	dialTimeout = 30 * time.Second
	// redialEvery is the interval at which the node checks that a configured peer is connected. If the peer is
	// disconnected, the node redials with a backoff that doubles up to mostPause*redialEvery. The backoff is reset once
	// a connection survives until the next check.
	redialEvery = 5 * time.Second
	mostPause   = 12
)

// keepPeers starts one goroutine per peer that maintains the connection until g.ctx is done.
func (g *Node) keepPeers(peers []peer.AddrInfo, every time.Duration) {
	for _, p := range peers {
		if p.ID == g.host.ID() {
			continue // skip this node, so that all nodes of a pool can share one peer list
		}
		g.host.Peerstore().AddAddrs(p.ID, p.Addrs, peerstore.PermanentAddrTTL)
		g.host.ConnManager().Protect(p.ID, "gossip-peer")
		g.dialers.Go(func() { g.keepConnected(p.ID, every) })
	}
}

// keepConnected redials a peer whenever it is disconnected, until g.ctx is done. It logs only changes of state.
func (g *Node) keepConnected(id peer.ID, every time.Duration) {
	connected, unreachable := false, false // the most recently logged state
	dials := 0                             // since the last check that found the peer connected
	for g.ctx.Err() == nil {
		if connected && g.host.Network().Connectedness(id) != network.Connected {
			connected = false
			g.metrics.losses.Inc()
			g.log.Warn("gossip peer lost", "peer", id)
		}
		if connected {
			dials = 0
		} else {
			err := g.dial(id)
			dials++
			switch {
			case g.ctx.Err() != nil:
				return
			case err == nil:
				connected, unreachable = true, false
				g.log.Info("gossip peer connected", "peer", id)
			default:
				g.metrics.dialFailures.Inc()
				if !unreachable {
					g.log.Warn("gossip peer is unreachable; retrying", "peer", id, "err", err)
				}
				unreachable = true
			}
		}
		wait.For(g.ctx, wait.Backoff(dials, every, mostPause*every))
	}
}

func (g *Node) dial(id peer.ID) error {
	ctx, cancel := context.WithTimeout(g.ctx, dialTimeout)
	defer cancel()
	if s, ok := g.host.Network().(*swarm.Swarm); ok {
		s.Backoff().Clear(id) // keepConnected has its own backoff
	}
	return g.host.Connect(ctx, peer.AddrInfo{ID: id})
}
