package restore

import (
	"context"
	"maps"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// An indexer that was restored from a snapshot normally catches up from its publishers. A member of a pool has also caught up once it has
// the log of an owner that was not restored, and the pool has all items of that log.
//
// A restored indexer can fill up, or be drained, before it has caught up. The next owner of its publishers does not know that the pool
// has already reported their advertisements as indexed. The restored indexer therefore keeps misses inconclusive until that owner has
// caught up in its place.

const (
	// CatchUpInterval is the interval at which a member of a pool should call CatchUp.
	CatchUpInterval = 2 * time.Second
	// successorGrace is how long a new owner may have no work only because it has not fetched the head yet.
	successorGrace = 20 * time.Second
)

// CatchUp stops waiting for the publishers for which the indexer's pool has everything that it can get. It must not be called
// concurrently.
func (r *Tracker) CatchUp(ctx context.Context) {
	waiting := r.waiting.Load()
	if waiting == nil {
		return
	}
	if r.wholePool {
		r.noteFailures()
	}
	for _, id := range *waiting {
		// The followed publishers of a full pool have no successor.
		if role, _ := r.cfg.Store.Assignment(id); r.awaitsSuccessor(role) && r.cfg.OwnOnly() {
			r.continued.Store(id, true)
		}
	}
	if r.cfg.Member != nil {
		r.compareWithOwners(ctx, *waiting)
	}
}

// awaitsSuccessor reports whether the indexer has become a holder since the restore, and no owner is known to have caught up.
func (r *Tracker) awaitsSuccessor(a store.Assignment) bool {
	if a.Role != store.RoleHolder || !a.Time.After(r.since) {
		return false
	}
	_, done := r.continued.Load(a.Publisher)
	return !done
}

// compareWithOwners is the part of CatchUp for a member that shares its logs.
func (r *Tracker) compareWithOwners(ctx context.Context, waiting []peer.ID) {
	var followed []peer.ID
	complete := make(map[peer.ID]store.AdRef)
	if earlier := r.complete.Load(); earlier != nil {
		maps.Copy(complete, *earlier) // the publishers that have caught up would otherwise be waiting again
	}
	for _, id := range waiting {
		role, _ := r.cfg.Store.Assignment(id)
		reading := r.cfg.Store.Reader.Reading(id)
		mark := r.cfg.Store.DurableProgressSummary(id).Mark
		mark.Ad = reading.Checkpoint // the other one passes the advertisements that a frozen indexer leaves waiting
		complete[id] = mark
		for _, owner := range r.cfg.Member.FollowedOwners(id) {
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
	lost := r.cfg.Member.WithLostItems(ctx, waiting)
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
	if r.cfg.Member == nil {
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
