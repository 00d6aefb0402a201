package pool

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// dropUnsafeReleases returns the given steps without the Release steps that are not safe yet. The caller holds Registry.mu.
//
// A Release step must wait until every plan has contained it for at least holdings.LookupTime. Otherwise a slow lookup could
// miss the content everywhere. It might query the other indexers before they have the content, and query the deleting
// indexer after the deletion.
func (ex *Executor) dropUnsafeReleases(steps []plan.Step, now time.Time) []plan.Step {
	since := make(map[plan.Step]time.Time)
	steps = slices.DeleteFunc(slices.Clone(steps), func(s plan.Step) bool {
		if s.Kind != plan.Release || s.Why == plan.ReasonStale {
			return false
		}
		first, planned := ex.releases[s]
		if !planned {
			first = now
		}
		since[s] = first
		return now.Sub(first) < holdings.LookupTime
	})
	ex.releases = since
	return steps
}

// announceReleases tells a member that it is about to release publishers, if a Release step is waiting. The member can then warn
// the frontends during that wait, instead of delaying the deletion after the assigner has last checked that it is safe.
func (ex *Executor) announceReleases(ctx context.Context, ix Client, member peer.ID) {
	// An assigner that has become passive keeps the steps of its last plan, but does not execute them.
	if active, _ := ex.cfg.Active(); !active || !ex.awaitsRelease(member) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ex.cfg.CallTimeout)
	defer cancel()
	_, _ = ix.Release(ctx, []peer.ID{}) // after a failure, the member only waits for longer
}

func (ex *Executor) awaitsRelease(member peer.ID) bool {
	ex.registry.mu.Lock()
	defer ex.registry.mu.Unlock()
	for s := range ex.releases {
		if s.Indexer == member {
			return true
		}
	}
	return false
}
