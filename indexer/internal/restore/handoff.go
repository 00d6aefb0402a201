package restore

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/backfill"
	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/store"
)

// A restored indexer can fill up, or be drained, before it has caught up. The next owner of its publishers does not know that the pool
// has already reported their advertisements as indexed. The restored indexer therefore keeps misses inconclusive until that owner has
// caught up in its place.

// successorGrace is how long a new owner may have no work only because it has not fetched the head yet.
const successorGrace = 20 * time.Second

// awaitsSuccessor reports whether the indexer has handed a publisher off since the restore, and no other owner is known to have caught up.
func (r *Tracker) awaitsSuccessor(a store.Assignment) bool {
	if a.Role != store.RoleHolder || !a.Time.After(r.since) {
		return false
	}
	_, done := r.continued.Load(a.Publisher)
	return !done
}

// checkSuccessors ends the wait for each publisher that was handed off, if its owner has applied all that it can fetch.
func (r *Tracker) checkSuccessors(ctx context.Context, copier *backfill.Copier, waiting []peer.ID) {
	var wanted []copies.Part
	for _, id := range waiting {
		if a, _ := r.cfg.Store.Assignment(id); !r.awaitsSuccessor(a) {
			continue
		}
		// A successor cannot fetch from a dead publisher, and the followed publishers of a full pool have no successor.
		if r.isDead(copier, id) || r.cfg.OwnOnly() {
			r.continued.Store(id, true)
			continue
		}
		wanted = append(wanted, copies.Part{Publisher: id, Since: r.cfg.Store.ProgressSummary(id).Mark})
	}
	if len(wanted) == 0 {
		return
	}
	sources, _ := copier.AskMembers(ctx, backfill.AskTimeout, wanted)
	for _, source := range sources {
		for _, part := range slices.Concat(source.Parts, source.Empty) {
			if part.CurrentFor >= successorGrace {
				r.continued.Store(part.Publisher, true)
			}
		}
	}
}

// isDead reports whether a publisher is unavailable, and has not served a head since the indexer started.
func (r *Tracker) isDead(copier *backfill.Copier, id peer.ID) bool {
	status, _ := r.cfg.Ingester.Status(id)
	head, _ := headOf(status)
	return !head.Defined() && copier.PublisherUnavailable(id)
}
