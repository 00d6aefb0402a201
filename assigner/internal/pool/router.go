package pool

import (
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// This file has the methods that package delivery calls on the pool and its members.

// ErrNotHere is returned by Announce if the publisher is not assigned to the member.
var ErrNotHere = errors.New("the indexer does not have the publisher")

// Router tells package delivery which members have a publisher. It has no state of its own.
type Router struct {
	registry *Registry
}

// Having returns the members that should receive the publisher's announces: its owners, and the former owners that
// still store its content.
func (rt *Router) Having(publisher peer.ID) (found []*Member) {
	rt.registry.mu.Lock()
	defer rt.registry.mu.Unlock()
	for _, n := range rt.registry.members {
		if n.has(publisher) {
			found = append(found, n)
		}
	}
	return found
}

// Want triggers a new plan, because a publisher needs an owner.
func (rt *Router) Want() { rt.registry.requestPlan() }

// OwnerURL returns the ingest URL of an owner, preferably of one that is up.
func (rt *Router) OwnerURL(publisher peer.ID) (url string, up bool) {
	rt.registry.mu.Lock()
	defer rt.registry.mu.Unlock()
	for _, n := range rt.registry.members {
		if n.isOwner(publisher) && !up {
			url, up = n.listed().Ingest, n.up()
		}
	}
	return url, up
}

// Unfetched returns the publishers whose owner has not fetched anything from them yet. It maps each publisher to one of
// its addresses, or to nil if none is known. The address may come from any member, even a lost one.
func (rt *Router) Unfetched() map[peer.ID]multiaddr.Multiaddr {
	rt.registry.mu.Lock()
	defer rt.registry.mu.Unlock()
	publishers := make(map[peer.ID]multiaddr.Multiaddr)
	for _, n := range rt.registry.members {
		if !n.up() {
			continue
		}
		for id := range n.facts.unmarked {
			r := n.facts.Role(id)
			ingests := r.Role == admin.RoleOwner && !n.facts.Frozen && (r.Log == nil || r.Log.Duty == placement.Read)
			if ingests && r.Mark == "" && !r.Unsure && r.Pending == 0 && r.Gaps == 0 && !r.NeverFetched {
				publishers[r.Publisher] = nil
			}
		}
	}
	for _, n := range rt.registry.members {
		for id := range publishers {
			if n.facts == nil || n.facts.Role(id) == nil {
				continue
			}
			if addr, err := userinput.Multiaddr(n.facts.Role(id).Addr); err == nil {
				publishers[id] = addr
			}
		}
	}
	return publishers
}

// Name returns n's admin URL.
func (n *Member) Name() string { return n.url }

// Announce sends an announce to n. It reports whether n accepted the announce and owns the publisher, which means that
// n will ingest the announced advertisements.
func (n *Member) Announce(ctx context.Context, an message.Announce) (owner bool, err error) {
	publisher := an.Publisher.ID
	n.mu.Lock()
	url, has := n.Ingest, n.has(publisher)
	n.mu.Unlock()
	if !has {
		return false, ErrNotHere
	}
	err = WithCause(n.send(ctx, url, an))
	n.mu.Lock()
	defer n.mu.Unlock()
	if errors.Is(err, message.ErrNotAllowed) {
		n.pollSoon() // the member may no longer have the publisher
	}
	return err == nil && n.isOwner(publisher), err
}

// Owned returns the publishers that member n owns. The second result is false until n has been polled successfully, and while
// it is frozen.
func (n *Member) Owned() (publishers []peer.ID, read bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.facts == nil || n.fromMap || n.facts.Frozen {
		return nil, false
	}
	for _, r := range n.facts.Roles {
		if r.Role == admin.RoleOwner {
			publishers = append(publishers, r.Publisher)
		}
	}
	return publishers, true
}

// Stuck returns the publishers whose last fetch failed and that member n will not retry. This happens only at indexers
// without the roles API; other indexers retry automatically.
func (n *Member) Stuck() (publishers []peer.ID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.up() || !n.facts.Plain || n.facts.Frozen {
		return nil
	}
	for _, r := range n.facts.Roles {
		if r.LastError != "" {
			publishers = append(publishers, r.Publisher)
		}
	}
	return publishers
}

// Poll tells n to fetch the publisher's head. If n no longer owns the publisher, Poll does nothing and returns false.
func (n *Member) Poll(ctx context.Context, publisher peer.ID, addr multiaddr.Multiaddr) (owned bool, err error) {
	n.mu.Lock()
	ix, owned := n.indexer, n.isOwner(publisher)
	n.mu.Unlock()
	if !owned {
		return false, nil
	}
	return true, ix.Sync(ctx, publisher, admin.SyncOptions{Addr: addr})
}

// isOwner reports whether n ingests the publisher's new ads. The caller holds mu.
func (n *Member) isOwner(publisher peer.ID) bool {
	return n.facts != nil && !n.facts.Frozen && (n.facts.owns(publisher) || n.steps.becameOwner(publisher))
}
