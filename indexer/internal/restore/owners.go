package restore

import (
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
		r.noteFailures(r.cfg.Liveness.IsFailing)
	}
	for _, id := range *waiting {
		if !r.Replicated(id) && member.HasLogOfOwnerSince(id, r.since) {
			r.replicated.Store(id, true)
		}
	}
}
