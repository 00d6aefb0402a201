package pool

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/wait"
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

// errNotConfirmed is the outcome of a Release step that a plan with fresh reports does not repeat.
const errNotConfirmed = outcomeError("the other indexers have not confirmed that the content may be deleted")

// execute is like call.Do, but applies the call timeout, and checks Release steps again.
func (ex *Executor) execute(ctx context.Context, c call, ix Client) ([]error, error) {
	if c.Kind == plan.Release && !ex.isPlain(c.Steps[0].Indexer) { // a plain indexer only stops syncing, and deletes nothing
		return ex.release(ctx, c)
	}
	ctx, cancel := context.WithTimeout(ctx, ex.cfg.CallTimeout)
	defer cancel()
	return c.Do(ctx, ix)
}

// release executes those Release steps of a call that a new plan still contains. The others count as refused by the indexer.
//
// Unlike a drop, a release is not approved by the members, so its evidence must be fresh. An indexer that keeps the publisher counts only
// if it has answered a poll that started after this call. One that hangs therefore does not count, although no poll of it has failed yet.
func (ex *Executor) release(ctx context.Context, c call) ([]error, error) {
	indexer, publishers := c.Steps[0].Indexer, c.publishers()
	members := ex.gatherEvidence(ctx, publishers)
	planned := ex.recheck(indexer, publishers, members)
	c.Steps = slices.DeleteFunc(slices.Clone(c.Steps), func(s plan.Step) bool { return !planned[s.Publisher] })
	outcomes := slices.Repeat([]error{errNotConfirmed}, len(publishers))
	target := slices.IndexFunc(members, func(m Seen) bool { return m.ID() == indexer && m.Up })
	if active, _ := ex.cfg.Active(); !active || target < 0 || len(c.Steps) == 0 {
		return outcomes, nil
	}

	ctx, cancel := context.WithTimeout(ctx, ex.cfg.CallTimeout)
	defer cancel()
	var done []error
	var err error
	if c.Steps[0].Why == plan.ReasonExpired {
		done, err = requestForget(ctx, members[target], c.publishers())
	} else {
		done, err = c.Do(ctx, members[target].Client)
	}
	for i, outcome := range done {
		outcomes[slices.Index(publishers, c.Steps[i].Publisher)] = outcome
	}
	return outcomes, err
}

// gatherEvidence polls the members that keep any of the publishers, and returns all members. Those that have not answered in time are
// marked as down.
func (ex *Executor) gatherEvidence(ctx context.Context, publishers []peer.ID) []Seen {
	reg := ex.registry
	firstFresh := make(map[*Member]uint64) // the sequence number of each keeper's next poll
	var awaited []*Member
	reg.mu.Lock()
	for _, n := range reg.members {
		if n.facts == nil || !slices.ContainsFunc(publishers, func(id peer.ID) bool { return n.facts.Role(id) != nil }) {
			continue
		}
		firstFresh[n] = n.poll.count + 1
		if n.up() {
			n.pollSoon()
			awaited = append(awaited, n)
		}
	}
	reg.mu.Unlock()

	pending := func() bool {
		reg.mu.Lock()
		defer reg.mu.Unlock()
		return slices.ContainsFunc(awaited, func(n *Member) bool { return n.up() && !n.poll.finished(firstFresh[n]) })
	}
	ctx, cancel := context.WithTimeout(ctx, ex.cfg.CallTimeout)
	defer cancel()
	for pending() && wait.For(ctx, pollCheckInterval) {
	}

	reg.mu.Lock()
	defer reg.mu.Unlock()
	members := reg.snapshots(time.Now())
	for i, n := range reg.members {
		if n.poll.lastSuccessSeq < firstFresh[n] {
			members[i].Up, members[i].Missing = false, true
		}
	}
	return members
}

func (ex *Executor) isPlain(indexer peer.ID) bool {
	ex.registry.mu.Lock()
	defer ex.registry.mu.Unlock()
	n := ex.registry.byID(indexer)
	return n != nil && n.facts.Plain
}

// plannedReleases returns the publishers that a new plan releases from an indexer. The plan disregards the steps in progress for the given
// publishers, and treats the members that are Missing as unreachable.
func (p *Planner) plannedReleases(indexer peer.ID, publishers []peer.ID, members []Seen) map[peer.ID]bool {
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
	for _, s := range plan.Decide(v).Steps {
		if s.Kind == plan.Release && s.Indexer == indexer {
			planned[s.Publisher] = true
		}
	}
	return planned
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
	for batch := range slices.Chunk(publishers, admin.MaxBatch) {
		if _, err := ix.AnnounceRelease(ctx, batch); err != nil {
			return // without the notice, the member only waits for longer
		}
	}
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
