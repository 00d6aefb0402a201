package node

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// CaughtUp returns a channel that is closed once the machine's indexer has caught up with the other replicas, so that the next machine
// may be restarted.
func (n *Node) CaughtUp() <-chan struct{} { return n.caughtUp }

// otherIndexers returns the find URLs of the other machines that run an indexer.
func (n *Node) otherIndexers() map[peer.ID]string {
	urls := make(map[peer.ID]string)
	for _, m := range n.cfg.Member.Directory().Machines {
		if m.Indexer && m.ID != n.cfg.Member.Self().ID {
			urls[m.ID] = m.URL(membership.Find)
		}
	}
	return urls
}

// ready implements hooks.Frontend.Ready.
//
// A machine cannot tell whether it is cut off or all others have failed, and assumes the single failure. In a pool of two, both are single
// failures. The machine then stays ready unless it is empty, because the load balancer may have no other.
func (n *Node) ready(isolated func(localURL string) bool) (ready bool, reason string) {
	select {
	case <-n.caughtUp:
	default:
		if n.Indexer() == nil {
			return false, "this machine's indexer does not start; " + advice.Health.With().String() + " gives the cause"
		}
		return false, "this machine is catching up with the other replicas"
	}
	others := len(n.otherIndexers())
	if isolated(n.cfg.Member.FindURL()) && (others > 1 || others == 1 && !n.hasContent(context.Background())) {
		return false, "this machine reaches no other member of the pool, and may lack part of the content"
	}
	return true, ""
}
