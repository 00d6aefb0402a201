package pool

import (
	"context"
	"errors"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/wait"
)

// This file is what announces ask of the pool and its members.

// ErrNotHere is the error of a member that does not have the publisher.
var ErrNotHere = errors.New("the indexer does not have the publisher")

// Having returns the members that get announces of the publisher.
func (p *Pool) Having(publisher peer.ID) (found []*Member) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		if n.has(publisher) {
			found = append(found, n)
		}
	}
	return found
}

// Want has the pool planned anew, as a publisher wants an owner.
func (p *Pool) Want() { wait.Wake(p.changed) }

// OwnerURL returns the ingest URL of an owner, preferably of one that is up.
func (p *Pool) OwnerURL(publisher peer.ID) (url string, up bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, n := range p.members {
		if n.isOwner(publisher) && !up {
			url, up = n.Ingest, n.up()
		}
	}
	return url, up
}

// Unfetched returns the publishers that some owner has fetched nothing of, each with the address that a member
// had, also one that is gone, or nil.
func (p *Pool) Unfetched() map[peer.ID]multiaddr.Multiaddr {
	p.mu.Lock()
	defer p.mu.Unlock()
	publishers := make(map[peer.ID]multiaddr.Multiaddr)
	for _, n := range p.members {
		if !n.up() {
			continue
		}
		for _, r := range n.facts.Roles {
			if r.Role == admin.RoleOwner && !n.facts.Frozen && r.Mark == "" && !r.Unsure && r.Pending == 0 && r.Gaps == 0 && !r.NeverFetched {
				publishers[r.Publisher] = nil
			}
		}
	}
	for _, n := range p.members {
		for id := range publishers {
			if n.facts == nil || n.facts.Role(id) == nil {
				continue
			}
			if addr, err := multiaddr.NewMultiaddr(n.facts.Role(id).Addr); err == nil {
				publishers[id] = addr
			}
		}
	}
	return publishers
}

// Name is n's admin URL.
func (n *Member) Name() string { return n.url }

// Announce sends n an announce. It returns true if n has taken it and owns the publisher, so
// that n follows the announce.
func (n *Member) Announce(ctx context.Context, an message.Announce) (owner bool, err error) {
	publisher := an.Publisher.ID
	n.pool.mu.Lock()
	url, has := n.Ingest, n.has(publisher)
	n.pool.mu.Unlock()
	if !has {
		return false, ErrNotHere
	}
	err = WithCause(n.pool.cfg.Announce(ctx, url, an))
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	if errors.Is(err, message.ErrNotAllowed) {
		n.lookSoon() // it may no longer have the publisher
	}
	return err == nil && n.isOwner(publisher), err
}

// Owned returns the publishers that n owns, and false until it was read.
func (n *Member) Owned() (publishers []peer.ID, read bool) {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
	if n.facts == nil || n.hinted {
		return nil, false
	}
	for _, r := range n.facts.Roles {
		if r.Role == admin.RoleOwner && !n.facts.Frozen {
			publishers = append(publishers, r.Publisher)
		}
	}
	return publishers, true
}

// Stuck returns the publishers of which n could not fetch something, if n does not try that
// again: indexers with the roles API do.
func (n *Member) Stuck() (publishers []peer.ID) {
	n.pool.mu.Lock()
	defer n.pool.mu.Unlock()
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

// Poll has n ask a publisher for its head, if n still owns the publisher.
func (n *Member) Poll(ctx context.Context, publisher peer.ID, addr multiaddr.Multiaddr) (owned bool, err error) {
	n.pool.mu.Lock()
	ix, owned := n.indexer, n.isOwner(publisher)
	n.pool.mu.Unlock()
	if !owned {
		return false, nil
	}
	return true, ix.Sync(ctx, publisher, admin.SyncOptions{Addr: addr})
}

// isOwner reports whether the publisher's new ads go to n: an announce that it has taken will
// be followed.
func (n *Member) isOwner(publisher peer.ID) bool {
	return n.facts != nil && !n.facts.Frozen && (n.facts.owns(publisher) || n.given(publisher))
}
