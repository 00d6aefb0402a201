package restore

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/replication"
)

// CatchUpWithOwners is like CatchUp, for a pool that has segments. The indexer has caught up with a publisher once it has the log of an
// owner that was not restored. That log knows which items the pool has.
func (r *Tracker) CatchUpWithOwners(member *replication.Member) {
	waiting := r.waiting.Load()
	if waiting == nil {
		return
	}
	if r.wholePool {
		r.noteFailures(r.isUnavailable)
	}
	for _, id := range *waiting {
		role, _ := r.cfg.Store.Assignment(id)
		reading := r.cfg.Store.Reader.Reading(id)
		for _, owner := range member.FollowedOwners(id) {
			if !owner.IsRestored && owner.Since.Before(r.since) {
				r.replicated.Store(id, true)
			}
			isDone := owner.IsStuck || reading.Checkpoint == reading.Newest && !reading.NeedsHead
			if r.awaitsSuccessor(role) && time.Since(owner.Since) >= successorGrace && isDone {
				r.continued.Store(id, true)
			}
		}
	}
}

// isUnavailable reports whether the indexer cannot fetch all of a publisher's chain.
func (r *Tracker) isUnavailable(id peer.ID) bool {
	failure, _ := r.cfg.Store.PublisherError(id)
	return failure != "" || !r.cfg.Policy.Fetches(id) || r.cfg.Liveness.IsFailing(id) || len(r.cfg.Store.PublisherAddrs(id)) == 0
}
