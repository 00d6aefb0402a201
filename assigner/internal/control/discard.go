package control

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/conflict"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// discard handles the command that deletes one replica of a publisher, without proof that the others have all of its content. It is the
// remedy for the conflicts that package conflict finds.
func (ctl *Controller) discard(r *request) (Done, error) {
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
	// Each of two concurrent commands could rely on the replica that the other deletes, so one assigner runs one at a time.
	if !ctl.Active() {
		return Done{}, fmt.Errorf("%w: this assigner is on standby; repeat the command at the active one", admin.ErrRefused)
	}
	if !ctl.discarding.CompareAndSwap(false, true) {
		return Done{}, fmt.Errorf("%w: another replica is being discarded; repeat the command in a few seconds", admin.ErrRefused)
	}
	defer ctl.discarding.Store(false)
	return done, ctl.releaseReplica(r.Context(), publisher, m)
}

// releaseReplica tells a member to delete its replica. It first repeats the check with fresh reports.
func (ctl *Controller) releaseReplica(ctx context.Context, publisher peer.ID, m pool.Seen) error {
	ctx, cancel := context.WithTimeout(ctx, memberTimeout)
	defer cancel()
	ctl.pollKeepers(ctx, publisher)
	now := time.Now()
	if err := conflict.CheckDiscard(ctl.Pool.Registry.Members(now), publisher, m.ID()); err != nil {
		return err
	}
	outcomes, err := m.Client.Release(ctx, []peer.ID{publisher})
	if err != nil {
		return fmt.Errorf("indexer %s: %w", m.Name(), pool.WithCause(err))
	}
	if len(outcomes) > 0 && outcomes[0].Error != "" {
		return fmt.Errorf("%w: indexer %s: %s", admin.ErrUnavailable, m.Name(), outcomes[0].Error)
	}
	ctl.Conflicts.NoteDiscard(publisher, now)
	ctl.Pool.Poller.PollNow(ctx, m.Admin)
	return nil
}

// pollKeepers polls the members that keep a publisher, and waits for the results.
func (ctl *Controller) pollKeepers(ctx context.Context, publisher peer.ID) {
	var polls sync.WaitGroup
	for _, m := range ctl.Pool.Registry.Members(time.Now()) {
		if m.Facts != nil && m.Facts.Role(publisher) != nil {
			polls.Go(func() { ctl.Pool.Poller.PollNow(ctx, m.Admin) })
		}
	}
	polls.Wait()
}
