package gossip

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/network"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/libp2p/go-libp2p/core/peerstore"
	"github.com/libp2p/go-libp2p/p2p/net/swarm"

	"github.com/signpost-index/signpost/internal/wait"
)

const (
	// dialTimeout bounds one attempt over all addresses of a peer.
	dialTimeout = 30 * time.Second
	// redialEvery is how often a node looks whether a peer is connected. If not, the node dials it, with
	// pauses that double up to mostPause times as much, until a connection lasts.
	redialEvery = 5 * time.Second
	mostPause   = 12
)

// keepPeers starts one goroutine a peer that keeps us connected to it until g.ctx ends.
func (g *Node) keepPeers(peers []peer.AddrInfo, every time.Duration) {
	for _, p := range peers {
		if p.ID == g.host.ID() {
			continue // the same list of peers may serve a whole pool
		}
		g.host.Peerstore().AddAddrs(p.ID, p.Addrs, peerstore.PermanentAddrTTL)
		g.host.ConnManager().Protect(p.ID, "gossip-peer")
		g.dialers.Go(func() { g.keepConnected(p.ID, every) })
	}
}

// keepConnected dials one peer whenever it is not connected, until g.ctx ends.
// It logs when that state flips.
func (g *Node) keepConnected(id peer.ID, every time.Duration) {
	connected, unreachable := false, false // as logged last
	for pause := every / 2; g.ctx.Err() == nil; {
		if connected && g.host.Network().Connectedness(id) != network.Connected {
			connected = false
			g.metrics.losses.Inc()
			g.log.Warn("gossip peer lost", "peer", id)
		}
		if connected {
			pause = every / 2
		} else {
			err := g.dial(id)
			pause = min(2*pause, mostPause*every)
			switch {
			case g.ctx.Err() != nil:
				return
			case err == nil:
				connected, unreachable = true, false
				g.log.Info("gossip peer connected", "peer", id)
			default:
				g.metrics.dialFailures.Inc()
				if !unreachable {
					g.log.Warn("gossip peer unreachable, dialling goes on", "peer", id, "err", err)
				}
				unreachable = true
			}
		}
		wait.For(g.ctx, max(pause, every))
	}
}

func (g *Node) dial(id peer.ID) error {
	ctx, cancel := context.WithTimeout(g.ctx, dialTimeout)
	defer cancel()
	if s, ok := g.host.Network().(*swarm.Swarm); ok {
		s.Backoff().Clear(id) // the pauses here are the only ones
	}
	return g.host.Connect(ctx, peer.AddrInfo{ID: id})
}
