package pool

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// dropUnsafeReleases returns the given steps without the Release steps that are not safe yet. The caller holds Registry.mu.
//
// A Release step must wait until every plan has contained it for at least holdings.LookupTime. Otherwise a slow lookup could
// miss the content everywhere. It might query the other indexers before they have the content, and query the deleting
// indexer after the deletion.
func (ex *Executor) dropUnsafeReleases(steps []plan.Step, now time.Time) []plan.Step {
	since := make(map[plan.Step]time.Time)
	steps = slices.DeleteFunc(slices.Clone(steps), func(s plan.Step) bool {
		if s.Kind != plan.Release || s.Why == plan.ReasonStale || s.Why == plan.ReasonExpired { // no lookup finds their content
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

// execute is like call.Do, but applies the call timeout, and passes Release steps through the Guard. A step that the Guard refuses counts
// as refused by the indexer.
func (ex *Executor) execute(ctx context.Context, c call, ix Client) ([]error, error) {
	indexer := c.Steps[0].Indexer
	if c.Kind != plan.Release || ex.isPlain(indexer) { // a plain indexer only stops syncing, and deletes nothing
		ctx, cancel := context.WithTimeout(ctx, ex.cfg.CallTimeout)
		defer cancel()
		return c.Do(ctx, ix)
	}
	publishers := make([]peer.ID, len(c.Steps))
	for i, s := range c.Steps {
		publishers[i] = s.Publisher
	}
	deleteReplicas := ex.guard.Delete
	if c.Steps[0].Why == plan.ReasonExpired {
		deleteReplicas = ex.guard.Forget
	}
	outcomes, err := deleteReplicas(ctx, indexer, publishers, ex.recheck(indexer), ex.cfg.CallTimeout)
	for i, refusal := range outcomes {
		if refusal != nil {
			outcomes[i] = outcomeError(refusal.Error())
		}
	}
	return outcomes, err
}

func (ex *Executor) isPlain(indexer peer.ID) bool {
	ex.registry.mu.Lock()
	defer ex.registry.mu.Unlock()
	n := ex.registry.byID(indexer)
	return n != nil && n.facts.Plain
}

// recheckReleases returns the check for an indexer's Release steps. A step passes if a new plan still contains it.
func (p *Planner) recheckReleases(indexer peer.ID) DeletionCheck {
	return func(members []Seen, publishers []peer.ID) []error {
		v := p.Peek(time.Now())
		v.Moves = 0
		v.Busy = slices.DeleteFunc(v.Busy, func(id peer.ID) bool { return slices.Contains(publishers, id) })
		for i := range v.Indexers {
			ix := &v.Indexers[i]
			if slices.ContainsFunc(members, func(m Seen) bool { return m.Missing && m.ID() == ix.ID }) {
				ix.Reachable = false
			}
		}
		planned := make(map[peer.ID]bool)
		for _, s := range p.withCleanup(v, plan.Plan(v)) {
			if s.Kind == plan.Release && s.Indexer == indexer {
				planned[s.Publisher] = true
			}
		}
		refusals := make([]error, len(publishers))
		for i, id := range publishers {
			if !planned[id] {
				refusals[i] = errNotPlanned
			}
		}
		return refusals
	}
}

// announceReleases tells a member which publishers it is about to release, if Release steps are waiting. The member can then warn
// the frontends during that wait, instead of delaying the deletion after the assigner has last checked that it is safe.
func (ex *Executor) announceReleases(ctx context.Context, ix Client, member peer.ID) {
	// An assigner that has become passive keeps the steps of its last plan, but does not execute them.
	if active, _ := ex.cfg.Active(); !active {
		return
	}
	publishers := ex.awaitedReleases(member)
	if len(publishers) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, ex.cfg.CallTimeout)
	defer cancel()
	_ = nameReleases(ctx, ix, publishers) // without the notice, the member only waits for longer
}

// nameReleases sends the publishers to roleops.ReleasingPath, in as many batches as necessary.
func nameReleases(ctx context.Context, ix Client, publishers []peer.ID) error {
	announcer, ok := ix.(admin.RangeKeeper)
	if !ok {
		return admin.ErrNotSupported
	}
	for batch := range slices.Chunk(publishers, admin.MaxBatch) {
		if _, err := announcer.AnnounceRelease(ctx, batch); err != nil {
			return err
		}
	}
	return nil
}

// awaitedReleases returns the publishers of a member's Release steps in the last plan.
func (ex *Executor) awaitedReleases(member peer.ID) (publishers []peer.ID) {
	ex.registry.mu.Lock()
	defer ex.registry.mu.Unlock()
	for s := range ex.releases {
		if s.Indexer == member {
			publishers = append(publishers, s.Publisher)
		}
	}
	return publishers
}
