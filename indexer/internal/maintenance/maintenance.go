// Package maintenance implements the parts of the admin API with which operators inspect and maintain an indexer: its
// overall state, its store, the jobs and checkpoints of that store, and the progress of each chain. The jobs compact,
// check and repair the store. Checkpoints are leased to clients that take snapshots.
package maintenance

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/indexer/internal/damage"
	"github.com/signpost-index/signpost/indexer/internal/diskwatch"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/replica"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/indexer/internal/restore"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/metrics"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/features/follow"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/store"
)

// Config holds the settings and components that an Operator uses.
type Config struct {
	Self           peer.ID
	Zone           string
	Version        string
	Started        time.Time
	SecretID       string // see admin.NodeStatus
	DiskQuotaBytes int64
	Store          *store.Store
	Policy         *policy.Keeper
	Liveness       *liveness.Tracker
	Ingester       *ingest.Ingester
	Disk           *diskwatch.Watch
	PoolMap        *poolmap.Keeper
	Member         *replication.Member // nil unless the indexer shares its logs with a pool
	Damage         *damage.Record
	Restored       *restore.Tracker
	Replica        *replica.Reporter
	Jobs           *JobRunner
	Board          *health.Board
	Follower       *follow.Follower
	Lookups        *metrics.Lookups
	Rules          func() *admin.Rules
	Largest        func() []admin.ProviderSize // see admin.NodeStatus.LargestProviders
	AwayFor        func() time.Duration        // see admin.NodeStatus.AwaySeconds
	IngestRate     *atomic.Uint64              // multihashes per second, as math.Float64bits
	Log            *slog.Logger
}

// Operator implements admin.Operator, admin.Node and admin.IngestOperator.
type Operator struct {
	cfg Config
	// reindexingFailures tracks failures to read the reindex progress, which the assigner requests in every poll.
	reindexingFailures wait.Streak
}

// New returns a new Operator.
func New(cfg Config) *Operator {
	return &Operator{cfg: cfg}
}

// Store implements admin.Operator.
func (o *Operator) Store(context.Context) (admin.StoreStatus, error) {
	s, err := o.cfg.Store.Stats()
	if err != nil {
		return admin.StoreStatus{}, err
	}
	return admin.StoreStatus{
		Postings: s.Postings, Records: s.Records, Garbage: s.Garbage,
		Multihashes: s.Multihashes, MultihashesError: s.MultihashesError,
		Bytes: admin.StoreBytes{
			Total: s.Bytes, Postings: s.PostingsBytes, Rows: s.RowsBytes, Records: s.RecordsBytes,
			Ledger: s.LedgerBytes, Log: s.LogBytes, Obsolete: s.ObsoleteBytes,
		},
		RemovedProviders: s.RemovedProviders, LostShare: s.LostShare,
		Job: o.cfg.Jobs.Last(),
	}, nil
}

// StartJob implements admin.Operator.
func (o *Operator) StartJob(_ context.Context, kind admin.JobKind) error {
	return o.cfg.Jobs.Start(kind)
}

// RemoveProvider implements admin.Operator.
func (o *Operator) RemoveProvider(ctx context.Context, provider peer.ID) error {
	if o.cfg.Member != nil {
		if err := o.prepareRemoval(ctx, provider); err != nil {
			return err
		}
	}
	known, err := o.cfg.Store.RemoveProvider(provider)
	if err != nil {
		return err
	}
	if !known {
		return fmt.Errorf("provider %w", admin.ErrNotFound)
	}
	o.cfg.Log.Warn("provider removed on request, with all its content", "provider", provider)
	return nil
}

// Reindex starts a resync of every publisher whose content the indexer can ingest.
func (o *Operator) Reindex(context.Context) (done admin.Reindexed, err error) {
	if o.cfg.Store.Frozen() {
		return done, fmt.Errorf("%w: a frozen indexer cannot restore lost postings", admin.ErrFrozen)
	}
	for _, p := range o.cfg.Store.Publishers() {
		if why := o.cannotReindex(p); why != nil {
			// Count the publisher as skipped only if it has content that could be lost. It has none if its chain was
			// never ingested, or was released.
			if at := o.cfg.Store.ProgressSummary(p); at.Mark.Ad.Defined() || at.AppliedCount > 0 || at.Pending > 0 {
				o.cfg.Log.Warn("cannot re-index publisher", "publisher", p, "err", why)
				done.PassedOver++
			}
			continue
		}
		if err := o.cfg.Store.AddRevisit(p, store.Revisit{All: true}); err != nil {
			return done, err
		}
		o.cfg.Liveness.Sync(peer.AddrInfo{ID: p})
		done.Publishers++
	}
	if err := o.cfg.Store.Sync(); err != nil {
		return done, err
	}
	o.cfg.Log.Info("reprocessing all ads on request", "publishers", done.Publishers, "passedOver", done.PassedOver)
	return done, nil
}

// reindexing returns the number of publishers whose ads still have to be reapplied. passedOver is how many of them this
// indexer cannot reindex.
func (o *Operator) reindexing() (remaining, passedOver int, err error) {
	publishers, err := o.cfg.Store.ReapplyingOf()
	for p, lost := range publishers {
		if lost || o.cannotReindex(p) != nil {
			passedOver++
		}
	}
	return len(publishers), passedOver, err
}

// cannotReindex returns the reason why this indexer cannot reapply a publisher's ads, or nil if it can. It does not
// consider whether the indexer is frozen.
func (o *Operator) cannotReindex(p peer.ID) error {
	if a, ok := o.cfg.Store.Assignment(p); ok && a.Role == store.RoleHolder {
		return errClosedHere
	}
	if len(o.cfg.Store.PublisherAddrs(p)) == 0 {
		return ingest.ErrUnknownPublisher
	}
	return o.cfg.Policy.Admit(p)
}

var errClosedHere = errors.New("this indexer only keeps the publisher's older content, and ingests no new content from it")

// MarkWhole implements admin.Operator.
func (o *Operator) MarkWhole(_ context.Context, force bool) error {
	if !force {
		if err := o.checkRestoreComplete(); err != nil {
			return err
		}
	}
	replicated := o.cfg.Member != nil && o.cfg.PoolMap.Replicas() > 1
	if err := o.cfg.Damage.Accept(force && (replicated || o.cfg.Damage.Incomplete())); err != nil {
		return err
	}
	if err := o.cfg.Store.MarkWhole(); err != nil {
		return err
	}
	o.cfg.Restored.End("marked as complete")
	if o.cfg.Damage.Unannounced() {
		o.cfg.Log.Warn("store marked as complete on request: lookups without results report a normal miss again after a delay",
			"delay", holdings.IncompleteNoticeDelay)
		return nil
	}
	o.cfg.Log.Warn("store marked as complete on request: lookups without results report a normal miss again")
	return nil
}

// checkRestoreComplete returns ErrBusy if lost content may not have been restored yet.
func (o *Operator) checkRestoreComplete() error {
	// After a restore from a snapshot, ignore running syncs unless the store is also damaged. An operator marks the
	// store as complete in order to stop waiting for publishers that are gone. The syncs of those publishers would
	// never finish.
	onlyRestored := o.cfg.Restored.MissError() != nil && o.cfg.Store.Condition().LostShare == 0
	_, passedOver, err := o.reindexing()
	switch n := len(o.cfg.Ingester.Syncing()); {
	case err != nil:
		return err
	case passedOver > 0:
		return fmt.Errorf("%w: the lost postings of %s cannot be restored, because this indexer no longer ingests from those "+
			"publishers, or they no longer serve the content; use force to accept the loss",
			admin.ErrBusy, text.Count(passedOver, "publisher"))
	case n > 0 && !onlyRestored:
		return fmt.Errorf("%w: %d publishers are still being synced", admin.ErrBusy, n)
	}
	return nil
}
