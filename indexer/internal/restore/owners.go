package restore

import (
	"context"
	"maps"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/store"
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
	complete := make(map[peer.ID]store.AdRef)
	for _, id := range *waiting {
		role, _ := r.cfg.Store.Assignment(id)
		reading := r.cfg.Store.Reader.Reading(id)
		mark := r.cfg.Store.DurableProgressSummary(id).Mark
		mark.Ad = reading.Checkpoint // the other one passes the advertisements that a frozen indexer leaves waiting
		complete[id] = mark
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
	maps.DeleteFunc(complete, func(id peer.ID, _ store.AdRef) bool { return lost[id] })
	r.complete.Store(&complete)
	for _, id := range followed {
		if !lost[id] {
			r.replicated.Store(id, true)
		}
	}
}

// checkpoint returns the checkpoint up to which the pool is known to have a publisher's content. It reports false if there is none.
func (r *Tracker) checkpoint(id peer.ID) (mark store.AdRef, ok bool) {
	if !r.cfg.HasSegments {
		return r.cfg.Store.DurableProgressSummary(id).Mark, true
	}
	if complete := r.complete.Load(); complete != nil {
		mark, ok = (*complete)[id]
	}
	return mark, ok
}

// isUnavailable reports whether the indexer cannot fetch all of a publisher's chain.
func (r *Tracker) isUnavailable(id peer.ID) bool {
	failure, _ := r.cfg.Store.PublisherError(id)
	return failure != "" || !r.cfg.Policy.Fetches(id) || r.cfg.Liveness.IsFailing(id) || len(r.cfg.Store.PublisherAddrs(id)) == 0
}
