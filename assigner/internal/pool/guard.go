package pool

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/internal/base/wait"
)

var (
	errStandby     = fmt.Errorf("%w: this assigner is on standby; repeat the command at the active one", admin.ErrRefused)
	errDeleting    = fmt.Errorf("%w: another replica of the publisher is being deleted; try again in a few seconds", admin.ErrRefused)
	errNotReported = fmt.Errorf("%w: the indexer has not reported the current state of its replica", admin.ErrUnavailable)
	errNotPlanned  = fmt.Errorf("%w: the other indexers have not confirmed that they still have the content", admin.ErrRefused)
)

// Guard is the only component that tells an indexer to delete a replica, whether for a drain, a cleanup, a discard or an expiry. It
// guarantees:
//
//  1. The decision is repeated with fresh evidence. An indexer that keeps the publisher counts only if it has answered a poll that
//     started after the deletion was requested. One that hangs therefore does not count, although no poll of it has failed yet.
//  2. Only the active assigner deletes, and only one replica of a publisher at a time. Two deletions could otherwise each rely on the
//     replica that the other one deletes.
//
// It is safe for concurrent use.
type Guard struct {
	cfg      *Config
	registry *Registry

	deleting map[peer.ID]bool // the publishers with a deletion in progress; Registry.mu guards it
}

// A DeletionCheck returns, for each publisher, why its replica must not be deleted, or nil. In members, an indexer that keeps one of
// the publishers is Missing unless its state is fresh.
type DeletionCheck func(members []Seen, publishers []peer.ID) []error

// Delete tells an indexer to delete its replicas of those publishers that pass the check. It returns one error per publisher, with nil
// for success. The second result is the error of the call to the indexer, to which the timeout applies.
func (g *Guard) Delete(
	ctx context.Context, indexer peer.ID, publishers []peer.ID, check DeletionCheck, timeout time.Duration,
) ([]error, error) {
	return g.delete(ctx, indexer, publishers, check, timeout, requestRelease)
}

// Forget is like Delete, for publishers that have expired; see roleops.Forget.
func (g *Guard) Forget(
	ctx context.Context, indexer peer.ID, publishers []peer.ID, check DeletionCheck, timeout time.Duration,
) ([]error, error) {
	return g.delete(ctx, indexer, publishers, check, timeout, requestForget)
}

// A deletionRequest makes the call that deletes a member's replicas. Its results are those of call.Do.
type deletionRequest func(ctx context.Context, m Seen, publishers []peer.ID) ([]error, error)

func requestRelease(ctx context.Context, m Seen, publishers []peer.ID) ([]error, error) {
	release := call{Kind: plan.Release}
	for _, id := range publishers {
		release.Steps = append(release.Steps, plan.Step{Kind: plan.Release, Publisher: id, Indexer: m.ID()})
	}
	return release.Do(ctx, m.Client)
}

func (g *Guard) delete(
	ctx context.Context, indexer peer.ID, publishers []peer.ID, check DeletionCheck, timeout time.Duration, request deletionRequest,
) ([]error, error) {
	claimed := g.claim(publishers)
	defer g.unclaim(claimed)
	refusals := make(map[peer.ID]error)
	for _, id := range publishers {
		refusals[id] = errDeleting
	}
	members := g.gatherEvidence(ctx, claimed)
	target := slices.IndexFunc(members, func(m Seen) bool { return m.ID() == indexer && m.Up })
	active, _ := g.cfg.Active()
	var approved []peer.ID
	for i, err := range check(members, claimed) {
		switch {
		case !active:
			err = errStandby
		case target < 0:
			err = errNotReported
		case err == nil:
			approved = append(approved, claimed[i])
		}
		refusals[claimed[i]] = err
	}
	var callErr error
	if len(approved) > 0 {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		var outcomes []error
		outcomes, callErr = request(ctx, members[target], approved)
		for i, err := range outcomes {
			refusals[approved[i]] = err
		}
	}
	results := make([]error, len(publishers))
	for i, id := range publishers {
		results[i] = refusals[id]
	}
	return results, callErr
}

// claim marks the publishers that have no deletion in progress, and returns them.
func (g *Guard) claim(publishers []peer.ID) (claimed []peer.ID) {
	g.registry.mu.Lock()
	defer g.registry.mu.Unlock()
	for _, id := range publishers {
		if !g.deleting[id] {
			g.deleting[id] = true
			claimed = append(claimed, id)
		}
	}
	return claimed
}

func (g *Guard) unclaim(publishers []peer.ID) {
	g.registry.mu.Lock()
	defer g.registry.mu.Unlock()
	for _, id := range publishers {
		delete(g.deleting, id)
	}
}

// gatherEvidence polls the members that keep any of the publishers, and returns all members. Those that have not answered in time are
// marked as down.
func (g *Guard) gatherEvidence(ctx context.Context, publishers []peer.ID) []Seen {
	reg := g.registry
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
	ctx, cancel := context.WithTimeout(ctx, g.cfg.CallTimeout)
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
