package pool

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/fetch"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

const (
	// reclaimInterval is the shortest pause between two rounds of reclaimRanges. Frontends have then long seen the extended ranges on
	// which the next round relies.
	reclaimInterval = time.Minute
	// reclaimPauseFactor is that pause as a multiple of the duration of a round, in which members may scan all their records.
	reclaimPauseFactor = 100
)

// reclaimRanges combines empty ranges until ctx is canceled; see roleops.Reclaim.
func (p *Planner) reclaimRanges(ctx context.Context) {
	for pause := reclaimInterval; wait.For(ctx, pause); {
		started := time.Now()
		if err := p.reclaimOnce(ctx); err != nil && ctx.Err() == nil {
			p.cfg.Logger.Info("cannot combine all empty ranges; will retry", "err", err)
		}
		pause = max(reclaimInterval, reclaimPauseFactor*time.Since(started))
	}
}

// reclaimOnce runs one round.
func (p *Planner) reclaimOnce(ctx context.Context) error {
	if active, _ := p.cfg.Active(); !active {
		return nil
	}
	parts := plan.OldRanges(p.Peek(time.Now()))
	if len(parts) == 0 {
		return nil
	}
	counts, countErr := p.count(ctx, parts)
	if active, _ := p.cfg.Active(); !active {
		return countErr
	}
	requests := plan.Reclaim(p.Peek(time.Now()), counts)
	defer p.suspendPlanning(ctx, requests)()
	members := slices.DeleteFunc(p.registry.Members(time.Now()), func(m Seen) bool { return len(requests[m.ID()]) == 0 })
	_, errs := fetch.All(members, max(len(members), 1), func(m Seen) (struct{}, error) {
		return struct{}{}, p.sendReclaims(ctx, m.Client, requests[m.ID()])
	})
	return errors.Join(countErr, errors.Join(errs...))
}

// suspendPlanning keeps plans from changing the publishers of the requests. The returned function ends that once the members have reported
// their new ranges. A plan that saw only one of two changes would fill an empty range.
func (p *Planner) suspendPlanning(ctx context.Context, requests map[peer.ID][]roleops.Reclaim) (resume func()) {
	var publishers []peer.ID
	for _, batch := range requests {
		for _, r := range batch {
			if r.Extend {
				publishers = append(publishers, r.Publisher)
			}
		}
	}
	if len(publishers) == 0 {
		return func() {}
	}
	p.registry.mu.Lock()
	defer p.registry.mu.Unlock()
	p.extending = publishers
	return func() {
		p.executor.guard.gatherEvidence(ctx, publishers)
		p.registry.mu.Lock()
		defer p.registry.mu.Unlock()
		p.extending = nil
		p.registry.requestPlan()
	}
}

// sendReclaims sends requests to one member. It ignores their outcomes, because the next round starts from the member's report.
func (p *Planner) sendReclaims(ctx context.Context, ix Client, requests []roleops.Reclaim) error {
	r, ok := ix.(admin.RangeKeeper)
	if !ok {
		return errors.ErrUnsupported
	}
	for batch := range slices.Chunk(requests, admin.MaxBatch) {
		ctx, cancel := context.WithTimeout(ctx, p.cfg.CallTimeout)
		_, err := r.Reclaim(ctx, batch)
		cancel()
		if err != nil {
			return WithCause(err)
		}
	}
	return nil
}
