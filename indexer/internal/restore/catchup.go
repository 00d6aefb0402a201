package restore

import (
	"context"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/backfill"
	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/store"
)

// An indexer that was restored from a snapshot normally catches up from its publishers. If a publisher is unreachable,
// the indexer can use another pool member instead. That member's replica must contain everything that the restored
// indexer may have lost, which is the case if:
//
//  1. The member ingests the chain, has applied every ad that it knows of and can fetch, and is not itself
//     catching up after a restore.
//  2. The member became an owner of the publisher before the restore. A later owner may have copied the outdated
//     content from the restored indexer.
//  3. The member is at the same checkpoint as the snapshot, or has the complete chain up to and including that
//     checkpoint.
//
// The member then answers the lookups, until the restored indexer has merged its replica (package backfill).

// CatchUpInterval is the interval at which a restored indexer asks other members about unreachable publishers.
const CatchUpInterval = 2 * time.Second

// maxFailing limits the pending ads, and the skipped ads, of one publisher that a restored indexer offers in copies.Part.Failing.
const maxFailing = 64

// CurrentFor returns how long this indexer has owned a publisher, provided that the indexer's replica is up to date. It
// returns 0 if the indexer does not ingest the chain, has ads left to apply, or is still catching up after a restore.
//
// If the publisher is unavailable, the ads that are left do not count. Replicas give each other what they have applied, so no
// other member is likely to have had them. That does not hold for the ads that this indexer has skipped during a freeze. It may be
// missing those only if they are in failing, which lists the ads that the restored indexer could not fetch either.
func (r *Tracker) CurrentFor(id peer.ID, unavailable bool, failing []cid.Cid) time.Duration {
	if r.Waiting(id) {
		return 0
	}
	role, ok, err := r.cfg.Store.RoleState(id)
	if err != nil || !ok || role.Role != store.RoleOwner || !unavailable && (role.Pending > 0 || role.Walks > 0) {
		return 0
	}
	failsOnlyHere := func(ad store.AdRef) bool { return !slices.Contains(failing, ad.Ad) }
	if role.Behind && (len(role.FailedSkipped) == 0 || slices.ContainsFunc(role.FailedSkipped, failsOnlyHere)) {
		return 0
	}
	if !r.cfg.Store.Takes(id) || r.cfg.Policy.Admit(id) != nil {
		return 0
	}
	return max(time.Since(role.Time), 0)
}

// CatchUp stops waiting for an unreachable publisher if another pool member has an up-to-date replica of its chain, or if the
// whole pool was restored. It also stops waiting for a publisher whose next owner has caught up. It must not be called concurrently.
func (r *Tracker) CatchUp(ctx context.Context, copier *backfill.Copier) {
	waiting := r.waiting.Load()
	if waiting == nil {
		return
	}
	if r.wholePool {
		r.noteFailures(copier.PublisherUnavailable)
	}
	r.checkSuccessors(ctx, copier, *waiting)
	var wanted []copies.Part
	for _, id := range *waiting {
		if !r.Replicated(id) && copier.PublisherUnavailable(id) {
			wanted = append(wanted, copies.Part{Publisher: id, Since: r.cfg.Store.ProgressSummary(id).Mark, Failing: r.failingAds(id)})
		}
	}
	if len(wanted) == 0 {
		return
	}
	restoredFor := time.Since(r.since)
	sources, _ := copier.AskMembers(ctx, backfill.AskTimeout, wanted)
	for _, source := range sources {
		for _, part := range slices.Concat(source.Parts, source.Empty) {
			own, ok, err := r.cfg.Store.RoleState(part.Publisher)
			if err != nil || !ok || part.CurrentFor <= restoredFor || !coversSnapshot(part, own) {
				continue
			}
			if _, done := r.replicated.LoadOrStore(part.Publisher, true); done {
				continue
			}
			r.cfg.Log.Info("another indexer has a current replica of an unreachable publisher",
				"publisher", part.Publisher, "at", source.ID)
		}
	}
}

// failingAds returns a publisher's oldest unapplied ads that were already failing in the snapshot.
func (r *Tracker) failingAds(id peer.ID) (ads []cid.Cid) {
	// The errors are ignored, because health reports an unreadable store.
	pending, _ := r.cfg.Store.Backlog(id, 0, maxFailing)
	skipped, _ := r.cfg.Store.AgainBacklog(id, 0, maxFailing)
	for _, ad := range slices.Concat(skipped, pending) {
		if ad.Trouble.Attempts > 0 && ad.Trouble.Since.Before(r.since) {
			ads = append(ads, ad.Ad)
		}
	}
	return ads
}

// coversSnapshot reports whether another member's replica includes the checkpoint of the restored snapshot. The replica
// must either end at that checkpoint, or contain the whole chain up to and including it.
func coversSnapshot(part copies.Part, own store.RoleState) bool {
	if part.Top.Equals(own.Ad) {
		return true
	}
	includesMark := !part.Behind || !own.Ad.Defined()
	return part.Offer != nil && includesMark && !part.From.Defined()
}
