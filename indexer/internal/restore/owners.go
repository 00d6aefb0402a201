package restore

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/replication"
)

// CatchUpWithOwners is like CatchUp, for a pool that has segments. The indexer has caught up with a publisher once it has the log of an
// owner that was not restored, and the pool has all items of that log.
func (r *Tracker) CatchUpWithOwners(ctx context.Context, member *replication.Member) {
	waiting := r.waiting.Load()
	if waiting == nil {
		return
	}
	if r.wholePool {
		r.noteFailures(r.isUnavailable)
	}
	var followed []peer.ID
	for _, id := range *waiting {
		role, _ := r.cfg.Store.Assignment(id)
		reading := r.cfg.Store.Reader.Reading(id)
		for _, owner := range member.FollowedOwners(id) {
			if !owner.IsRestored && owner.Since.Before(r.since) {
				followed = append(followed, id)
			}
			isDone := owner.IsStuck || reading.Checkpoint == reading.Newest && !reading.NeedsHead
			if r.awaitsSuccessor(role) && time.Since(owner.Since) >= successorGrace && isDone {
				r.continued.Store(id, true)
			}
		}
	}
	// The logs must be examined last, because the other owners may just have added the lost items to them.
	if r.cfg.Store.Sync() != nil {
		return
	}
	lost := member.WithLostItems(ctx, *waiting)
	r.withLostItems.Store(&lost)
	for _, id := range followed {
		if !lost[id] {
			r.replicated.Store(id, true)
		}
	}
}

// mayHaveLostItems reports whether a publisher's log may have items that no member has.
func (r *Tracker) mayHaveLostItems(id peer.ID) bool {
	lost := r.withLostItems.Load()
	return r.cfg.HasSegments && (lost == nil || (*lost)[id])
}

// isUnavailable reports whether the indexer cannot fetch all of a publisher's chain.
func (r *Tracker) isUnavailable(id peer.ID) bool {
	failure, _ := r.cfg.Store.PublisherError(id)
	return failure != "" || !r.cfg.Policy.Fetches(id) || r.cfg.Liveness.IsFailing(id) || len(r.cfg.Store.PublisherAddrs(id)) == 0
}
