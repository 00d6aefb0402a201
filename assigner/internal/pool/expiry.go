package pool

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/announce/message"
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/userinput"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/network/httpath"
)

// This file has the assigner's side of roleops.Forget: it tells members to forget publishers, and learns from them which have returned.

// maxReturned limits the returned publishers that are accepted from one poll.
const maxReturned = 1024

// requestForget tells a member to forget expired publishers. Its results are those of call.Do.
// Each request names the role that the member has reported.
func requestForget(ctx context.Context, m Seen, publishers []peer.ID) ([]error, error) {
	requests := make([]roleops.Forget, len(publishers))
	for i, id := range publishers {
		requests[i].Publisher = id
		if role := m.Facts.Role(id); role != nil {
			requests[i].Since = role.Since
		}
	}
	done, err := m.Client.Forget(ctx, requests)
	return outcomesOf(publishers, done), err
}

// HasExpired reports whether an indexer has found a publisher to be unresponsive for so long that no lookup depends on its replica.
func HasExpired(r *admin.PublisherRole) bool { return r.Expiry == roleops.ExpiryDue }

// voteOf returns an indexer's opinion on forgetting a publisher.
func voteOf(r *admin.PublisherRole) plan.Vote {
	switch r.Expiry {
	case roleops.ExpiryDue:
		return plan.VoteDue
	case roleops.ExpiryEmpty:
		return plan.VoteEmpty
	}
	return plan.VoteKeep
}

// hasExpiredInPool reports whether the members that keep a publisher respond and agree to forget it. It ignores lost members, which
// cannot vote.
func hasExpiredInPool(members []Seen, publisher peer.ID) (expired bool) {
	for _, m := range members {
		if m.Facts == nil || m.LostDisk {
			continue
		}
		role := m.Facts.Role(publisher)
		if role == nil {
			continue
		}
		if !m.Up || voteOf(role) == plan.VoteKeep {
			return false
		}
		expired = expired || HasExpired(role)
	}
	return expired
}

// newlyReturned returns an announce for each forgotten publisher that a poll reports as returned, unless the previous poll has too. old
// may be nil.
func newlyReturned(old, f *Facts) (announces []message.Announce) {
	for _, o := range f.returned[:min(len(f.returned), maxReturned)] {
		isSame := func(earlier admin.ReturnedPublisher) bool {
			return earlier.Publisher == o.Publisher && earlier.Head == o.Head
		}
		if old != nil && slices.ContainsFunc(old.returned, isSame) {
			continue
		}
		head, err := userinput.CID(o.Head)
		if err == nil && o.Publisher.Validate() == nil {
			publisher := peer.AddrInfo{ID: o.Publisher, Addrs: httpath.Parse(o.Addrs)}
			announces = append(announces, message.Announce{Publisher: publisher, Head: head})
		}
	}
	return announces
}
