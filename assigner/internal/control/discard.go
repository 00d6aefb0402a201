package control

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/conflict"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// discard handles the command that deletes one replica of a publisher, without proof that the others have all of its content. It is the
// remedy for the conflicts that package conflict finds.
func (ctl *Controller) discard(r *request) (Done, error) {
	if protocol.Segments {
		return ctl.discardSegments(r)
	}
	dry, publisher, m := r.boolParam("dry-run", true), r.publisher(), r.indexer()
	if r.err != nil {
		return Done{DryRun: dry}, r.err
	}
	members := ctl.Pool.Registry.Members(time.Now())
	if err := conflict.CheckDiscard(members, publisher, m.ID()); err != nil {
		return Done{DryRun: dry}, err
	}
	done := Done{
		Text: fmt.Sprintf("indexer %s discards its replica of %s, and the pool gives up the additions and removals that only it has",
			m.Name(), publisher),
		Note:   conflict.Describe(members, publisher),
		DryRun: dry,
	}
	if dry {
		return done, nil
	}
	if err := ctl.requireApproval(r); err != nil {
		return done, err
	}
	return done, ctl.releaseReplica(r.Context(), publisher, m)
}

// releaseReplica tells a member to delete its replica, if the check still passes with fresh reports.
func (ctl *Controller) releaseReplica(ctx context.Context, publisher peer.ID, m pool.Seen) error {
	now := time.Now()
	check := func(members []pool.Seen, publishers []peer.ID) (refusals []error) {
		for _, id := range publishers {
			refusals = append(refusals, conflict.CheckDiscard(members, id, m.ID()))
		}
		return refusals
	}
	outcomes, err := ctl.Pool.Guard.Delete(ctx, m.ID(), []peer.ID{publisher}, check, memberTimeout)
	if err != nil {
		return fmt.Errorf("indexer %s: %w", m.Name(), pool.WithCause(err))
	}
	switch err := outcomes[0]; {
	case errors.Is(err, admin.ErrRefused), errors.Is(err, admin.ErrNotFound), errors.Is(err, admin.ErrUnavailable):
		return err
	case err != nil:
		return fmt.Errorf("%w: indexer %s: %w", admin.ErrUnavailable, m.Name(), err)
	}
	ctl.Conflicts.NoteDiscard(publisher, now)
	ctl.Pool.Poller.PollNow(ctx, m.Admin)
	return nil
}
