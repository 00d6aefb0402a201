package indexer

import (
	"context"
	"log/slog"
	"maps"
	"path/filepath"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/httpclients"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
)

// openPolicy loads the indexer's own policy and the pool's.
func (ix *Indexer) openPolicy() (err error) {
	ix.poolState = ix.openPoolState()
	cfg := policy.Config{
		Store:        ix.store,
		AnyPublisher: ix.cfg.AnyPublisher,
		AssignedOnly: ix.cfg.AssignedOnly,
		Changed:      ix.policyChanged,
		Log:          ix.log,
	}
	// An indexer that has left its pool still has the content, so the pool's last policy stays in effect.
	entries, _ := ix.poolState.Entries()
	cfg.Pool = poolpolicy.Of(entries)
	if !ix.cfg.AssignedOnly && !cfg.Pool.IsEmpty() {
		ix.log.Warn("this standalone indexer applies the policy of its former pool; to end that, delete the file and restart",
			"file", filepath.Join(ix.cfg.DataDir, poolStateFile))
	}
	if ix.policy, err = policy.Open(cfg); err != nil {
		return err
	}
	if ix.cfg.AssignedOnly {
		ix.poolPolicy = policy.Follow(ix.policy, ix.poolState)
	}
	ix.deleter = &policy.Deleter{
		Policy: ix.policy,
		Store:  ix.store,
		Remove: func(ctx context.Context, provider peer.ID) error { return ix.admin.RemoveProvider(ctx, provider) },
	}
	return nil
}

// followPoolPolicy brings the pool's policy up to date, and then carries out its deletions until ctx ends.
func (ix *Indexer) followPoolPolicy(ctx context.Context) error {
	ix.poolPolicy.Start(ctx, ix.otherMembers(), httpclients.Member(ix.cfg.host))
	var failures wait.Streak
	return runPeriodically(ctx, minPause, func() {
		if ix.member != nil {
			released, err := ix.handover.ApplyExpiries(ctx)
			ix.restored.Dismiss(released)
			if level := failures.Level(err, slog.LevelWarn); err != nil && ctx.Err() == nil {
				ix.log.Log(ctx, level, "cannot delete the content of expired publishers; will retry", "err", err)
			}
		}
		ix.deleter.Check(ctx)
	})
}

// afterPolicy returns a function that runs a component once the pool's policy is up to date. It is for components that start syncs.
func (ix *Indexer) afterPolicy(ctx context.Context, run func(context.Context) error) func() error {
	return func() error {
		ix.poolPolicy.Await()
		return run(ctx)
	}
}

// rules returns the value of admin.NodeStatus.Rules.
func (ix *Indexer) rules() *admin.Rules {
	current := ix.policy.Pool()
	var reading admin.Reading
	if quota := ix.cfg.PublisherAllowance; ix.member != nil {
		reading = admin.Reading{AdsAnHour: quota.AdsAnHour, BytesAnHour: quota.BytesAnHour, HasMirror: ix.cfg.MirrorTo != ""}
	}
	return &admin.Rules{
		Reading:      reading,
		Policy:       ix.policy.Digest(),
		PoolPolicy:   current.Digest(),
		Deleting:     !ix.deleter.HasApplied(current),
		AnyPublisher: ix.policy.Rules().Publish,
		Denylist:     ix.cfg.Denylist.Digest(),
	}
}

// poolFollows reports whether the indexer is a member of a pool that follows another index.
func (ix *Indexer) poolFollows() bool {
	if follows := ix.cfg.hooks.Follows; follows != nil && follows() {
		return true
	}
	return ix.cfg.AssignedOnly && ix.policy.Pool().Follows()
}

// policyChanged reacts to a change of the policy. It cancels the syncs of newly blocked publishers. It syncs newly
// unblocked publishers, and schedules a scan so that the indexer becomes the owner of those whose content it stores.
func (ix *Indexer) policyChanged(change policy.Change) {
	ix.store.ChangeLog.NoteAll()
	ix.reconciler.AdoptSoon()
	known := maps.Keys(ix.liveness.Snapshot())
	for _, id := range change.Blocked(known) {
		ix.liveness.Forget(id)
	}
	for _, id := range change.Unblocked(known) {
		ix.liveness.Sync(peer.AddrInfo{ID: id})
	}
}
