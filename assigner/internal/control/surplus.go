package control

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
)

// This file has the commands that delete replicas.

// clean handles the command to clean up. It only describes the drops, because the planner orders them in any case.
func (ctl *Controller) clean(r *request) (Done, error) {
	done := Done{DryRun: r.boolParam("dry-run", true), Text: "the pool has no surplus replicas that it can drop now"}
	if r.err != nil {
		return Done{}, r.err
	}
	members := ctl.Pool.Registry.Members(time.Now())
	var drops []string
	isCopying := false
	for _, t := range pool.WorkloadOf(plan.Decide(ctl.Pool.Planner.Peek(time.Now()))).Transfers {
		if t.Kind == admin.TransferDrop {
			drops = append(drops, fmt.Sprintf("%s on %s", t, pool.HostOf(members, t.Indexer)))
		} else {
			isCopying = true
		}
	}
	if len(drops) > 0 {
		done.Text = "the pool is dropping its surplus: " + text.Some(drops, maxListed, "; ")
	}
	if isCopying {
		done.Note = "copies are in progress, and any surplus that they cause is dropped automatically"
	}
	return done, nil
}

// discard handles the command that makes an indexer drop all that it has of a publisher. The planner then restores the replicas.
func (ctl *Controller) discard(r *request) (Done, error) {
	dry, publisher, m := r.boolParam("dry-run", true), r.publisher(), r.indexer()
	if r.err != nil {
		return Done{DryRun: dry}, r.err
	}
	ctl.pollKeepers(r.Context(), publisher)
	if err := pool.CheckDiscard(ctl.Pool.Registry.Members(time.Now()), m.ID(), publisher); err != nil {
		return Done{DryRun: dry}, err
	}
	done := Done{DryRun: dry, Text: describeDiscard(m, publisher)}
	if dry {
		return done, nil
	}
	if err := ctl.requireApproval(r); err != nil {
		return done, err
	}
	ctx, cancel := context.WithTimeout(r.Context(), memberTimeout)
	defer cancel()
	return done, ctl.Pool.Planner.Discard(ctx, m.ID(), publisher)
}

// pollKeepers renews the reports of the members that have a role for a publisher. A replica would otherwise seem to be missing what
// another has received between their polls.
func (ctl *Controller) pollKeepers(ctx context.Context, publisher peer.ID) {
	var polls sync.WaitGroup
	for _, m := range ctl.Pool.Registry.Members(time.Now()) {
		if m.Facts != nil && m.Facts.Role(publisher) != nil {
			polls.Go(func() { ctl.Pool.Poller.PollNow(ctx, m.Admin) })
		}
	}
	polls.Wait()
}

func describeDiscard(m pool.Seen, publisher peer.ID) string {
	return fmt.Sprintf("indexer %s discards its replica of %s once another indexer has confirmed that it has all of it, "+
		"and the pool then copies it again", m.Name(), publisher)
}
