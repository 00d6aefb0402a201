package restore

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/backfill"
	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
	"github.com/signpost-index/signpost/store"
)

// An indexer that was restored from a snapshot normally catches up from its publishers. If a publisher is unreachable,
// the indexer can use another pool member instead. That member's replica must contain everything that the restored
// indexer may have lost, which is the case if:
//
//  1. The member ingests the chain, has applied every ad that it knows of, and is not itself catching up after a
//     restore.
//  2. The member became an owner of the publisher before the restore. A later owner may have copied the outdated
//     content from the restored indexer.
//  3. The member is at the same checkpoint as the snapshot, or has the complete chain up to and including that
//     checkpoint.
//
// If the member is ahead, the restored indexer discards its outdated replica and copies the member's. A copy only adds
// records, so the outdated replica would keep the content that was withdrawn after the snapshot. During the copy, the
// member answers the lookups, as it does during any backfill.

// CatchUpEvery is the interval at which a restored indexer asks other members about unreachable publishers.
const CatchUpEvery = 2 * time.Second

// CurrentFor returns how long this indexer has owned a publisher, provided that the indexer's replica is up to date. It
// returns 0 if the indexer does not ingest the chain, has ads left to apply, or is still catching up after a restore.
func (r *Tracker) CurrentFor(id peer.ID) time.Duration {
	if r.Waiting(id) {
		return 0
	}
	role, ok, err := r.cfg.Store.RoleState(id)
	if err != nil || !ok || role.Role != store.RoleOwner || role.Pending > 0 || role.Walks > 0 || role.Behind {
		return 0
	}
	if !r.cfg.Store.Takes(id) || r.cfg.Policy.Admit(id) != nil {
		return 0
	}
	return max(time.Since(role.Time), 0)
}

// CatchUp stops waiting for an unreachable publisher if another pool member has an up-to-date replica of its chain. If
// that replica is ahead, CatchUp replaces the local replica with a copy.
func (r *Tracker) CatchUp(ctx context.Context, copier *backfill.Copier) {
	waiting := r.waiting.Load()
	if waiting == nil {
		return
	}
	var wanted []copies.Part
	for _, id := range *waiting {
		if !r.Replicated(id) && copier.PublisherUnavailable(id) {
			wanted = append(wanted, copies.Part{Publisher: id, Since: r.cfg.Store.ProgressSummary(id).Mark})
		}
	}
	if len(wanted) == 0 {
		return
	}
	restoredFor := time.Since(r.since)
	sources, _ := copier.AskMembers(ctx, backfill.AskWithin, wanted)
	var outdated []peer.ID
	for _, source := range sources {
		for _, part := range source.Parts {
			own, ok, err := r.cfg.Store.RoleState(part.Publisher)
			if err != nil || !ok || part.CurrentFor <= restoredFor || !coversSnapshot(part, own) {
				continue
			}
			if _, done := r.replicated.LoadOrStore(part.Publisher, true); done {
				continue
			}
			r.cfg.Log.Info("another indexer has a current replica of an unreachable publisher",
				"publisher", part.Publisher, "at", source.ID)
			if !part.Top.Equals(own.Ad) && hasOffChainOf(part, own) {
				outdated = append(outdated, part.Publisher)
			}
		}
	}
	if len(outdated) > 0 && !r.cfg.Store.Frozen() {
		r.replace(ctx, copier, outdated)
	}
}

// coversSnapshot reports whether another member's replica includes the checkpoint of the restored snapshot. The replica
// must either end at that checkpoint, or contain the whole chain up to and including it.
func coversSnapshot(part copies.Part, own store.RoleState) bool {
	if part.Top.Equals(own.Ad) {
		return true
	}
	includesMark := !part.Behind || !own.Ad.Defined()
	return includesMark && !part.From.Defined()
}

// hasOffChainOf reports whether another member's replica includes everything that this indexer stores but the publisher
// no longer serves, such as an abandoned branch of the chain.
func hasOffChainOf(part copies.Part, own store.RoleState) bool {
	return !own.OffChain || holdings.OffChainCovered(own.OffChainParts, part.OffChainParts())
}

// replace discards the replicas of some publishers and copies them from other members. If replace is interrupted, the
// assigner notices the missing replicas and assigns the publishers again.
func (r *Tracker) replace(ctx context.Context, copier *backfill.Copier, publishers []peer.ID) {
	errs, err := r.cfg.Handover.ReleaseAll(ctx, publishers)
	if err == nil {
		err = r.cfg.Inventory.Sweep(ctx)
	}
	if err != nil {
		r.cfg.Log.Error("cannot replace outdated replicas", "publishers", len(publishers), "err", err)
		return
	}
	publishers = slices.DeleteFunc(publishers, func(id peer.ID) bool { return errs[id] != nil })
	adopted := copier.Adopt(ctx, backfill.AskWithin, publishers)
	r.cfg.Log.Info("outdated replicas are being copied from other indexers", "publishers", len(adopted))
}
