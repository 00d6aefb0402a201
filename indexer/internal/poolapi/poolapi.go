// Package poolapi implements the parts of the admin API through which an assigner controls an indexer: the indexer's
// roles, its coverage, the pool map, and the calls that storetheindex also has.
package poolapi

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/backfill"
	"github.com/signpost-index/signpost/indexer/internal/damage"
	"github.com/signpost-index/signpost/indexer/internal/diskwatch"
	"github.com/signpost-index/signpost/indexer/internal/growth"
	"github.com/signpost-index/signpost/indexer/internal/handover"
	"github.com/signpost-index/signpost/indexer/internal/lag"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/peersync"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/reading"
	"github.com/signpost-index/signpost/indexer/internal/reconcile"
	"github.com/signpost-index/signpost/indexer/internal/replica"
	"github.com/signpost-index/signpost/indexer/internal/replication"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/network/host"
	"github.com/signpost-index/signpost/store"
)

// This file implements most of admin.RoleKeeper. The store persists the roles; the code here applies the policy and
// coordinates role changes with ingestion.

// Config holds the settings and components that a Keeper uses.
type Config struct {
	Host         host.Host
	Self         peer.ID
	Started      time.Time
	AssignedOnly bool // the indexer is a member of a pool
	Zone         string
	CoverageAge  time.Duration // how long a coverage report is cached
	Rules        func() string // returns admin.Coverage.Rules
	Store        *store.Store
	Policy       *policy.Keeper
	Liveness     *liveness.Tracker
	Ingester     *ingest.Ingester
	Lag          *lag.Watch
	Disk         *diskwatch.Watch
	Reconciler   *reconcile.Reconciler
	Handover     *handover.Handover
	PoolMap      *poolmap.Keeper
	Copier       *backfill.Copier
	Replica      *replica.Reporter
	Reader       *reading.Reader
	Repairer     *peersync.Repairer  // may be nil
	Member       *replication.Member // nil unless the pool has segments
	Damage       *damage.Record
	Rates        *growth.Rates
	Log          *slog.Logger
}

// Keeper implements admin.RoleKeeper, admin.DeltaReporter and admin.Indexer. It is safe for concurrent use.
type Keeper struct {
	cfg     Config
	notice  releaseNotice
	roles   roleList
	covered coverageReport
	// unassigned is the set of publishers that were unassigned since startup. Preferred does not list them.
	unassigned sync.Map
}

// New returns a new Keeper.
func New(cfg Config) *Keeper {
	return &Keeper{
		cfg:     cfg,
		roles:   roleList{report: newReport[admin.PublisherRole](cfg.Store)},
		covered: coverageReport{report: newReport[admin.CoveredPublisher](cfg.Store)},
	}
}

// batchMode checks the preconditions of a batch call with n publishers.
func (k *Keeper) batchMode(n int) error {
	if n > admin.MaxBatch {
		return fmt.Errorf("%w: batch of %d publishers, at most %d", admin.ErrBadRequest, n, admin.MaxBatch)
	}
	return k.assignerMode()
}

// Open implements admin.RoleKeeper.
func (k *Keeper) Open(ctx context.Context, publishers []peer.ID) ([]admin.Outcome, error) {
	if err := k.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	return k.outcomes(publishers, k.open(ctx, publishers)), nil
}

// open makes the indexer the owner of the publishers. For a new publisher, the indexer copies the content from another
// indexer if possible, and otherwise syncs the chain from the publisher.
func (k *Keeper) open(ctx context.Context, publishers []peer.ID) map[peer.ID]error {
	errs := make(map[peer.ID]error, len(publishers))
	var allowed []peer.ID
	for _, id := range publishers {
		// The indexer can keep the log of a publisher that its own policy blocks. It then only follows the other owners.
		isShared := k.cfg.Member != nil && k.cfg.Member.HasOtherOwner(id)
		if errs[id] = admin.ErrNotAllowed; k.cfg.Policy.Replicates(id) || isShared {
			allowed = append(allowed, id)
		}
	}
	if k.cfg.Member != nil {
		k.own(allowed, errs)
		return errs
	}
	// A busy member can take longer than the assigner waits. The assigner then allows for the call to succeed a little later.
	adopted := k.cfg.Copier.Adopt(context.WithoutCancel(ctx), backfill.OpenTimeout, allowed)
	allowed = slices.DeleteFunc(allowed, func(id peer.ID) bool {
		if adopted[id] {
			errs[id] = nil
		}
		return adopted[id]
	})
	isNew := k.cfg.Handover.NewChains(allowed)
	for n, err := range k.cfg.Store.Open(allowed, time.Now()) {
		id := allowed[n]
		if errs[id] = err; err == nil {
			if isNew[id] {
				k.cfg.Liveness.Assigned(id, 0)
			}
			k.cfg.Liveness.Sync(peer.AddrInfo{ID: id})
			k.cfg.Log.Debug("publisher owned", "publisher", id)
		}
	}
	return errs
}

// Backfill implements admin.RoleKeeper.
func (k *Keeper) Backfill(_ context.Context, publishers []peer.ID) ([]admin.Outcome, error) {
	if err := k.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	errs := k.cfg.Copier.RequestBackfills(publishers)
	for _, id := range publishers {
		if errs[id] == nil {
			k.cfg.Log.Info("fetching older ads on request", "publisher", id)
		}
	}
	return k.outcomes(publishers, errs), nil
}

// Fill makes the indexer store single ranges of chains; see roleops.Fill.
func (k *Keeper) Fill(ctx context.Context, requests []roleops.Fill) ([]admin.Outcome, error) {
	if err := k.batchMode(len(requests)); err != nil {
		return nil, err
	}
	errs := k.cfg.Copier.RequestFills(ctx, requests)
	publishers := make([]peer.ID, len(requests))
	for n, r := range requests {
		publishers[n] = r.Publisher
		if errs[r.Publisher] == nil {
			k.cfg.Log.Info("filling a range on request", "publisher", r.Publisher, "to", r.Top)
		}
	}
	return k.outcomes(publishers, errs), nil
}

// Release implements admin.RoleKeeper.
func (k *Keeper) Release(ctx context.Context, publishers []peer.ID) ([]admin.Outcome, error) {
	if err := k.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	var errs map[peer.ID]error
	release := func() (err error) {
		errs, err = k.cfg.Handover.ReleaseAll(ctx, publishers)
		return err
	}
	var err error
	if k.cfg.PoolMap.Replicas() > 1 || k.notice.isAnnounced() {
		err = k.releaseWithNotice(ctx, publishers, release)
	} else {
		err = release()
	}
	if err != nil {
		return nil, err
	}
	return k.outcomes(publishers, errs), nil
}

// Forget makes the indexer forget expired publishers; see roleops.Forget. Frontends need no notice, because lookups do not find the
// content, and the coverage report omits it.
func (k *Keeper) Forget(ctx context.Context, requests []roleops.Forget) ([]admin.Outcome, error) {
	if err := k.batchMode(len(requests)); err != nil {
		return nil, err
	}
	errs, err := k.cfg.Handover.ForgetAll(ctx, requests)
	if err != nil {
		return nil, err
	}
	publishers := make([]peer.ID, len(requests))
	for n, r := range requests {
		publishers[n] = r.Publisher
	}
	return k.outcomes(publishers, errs), nil
}

// outcomes converts errors to outcomes, in the order of publishers. Internal errors are logged, and their details are
// not returned.
func (k *Keeper) outcomes(publishers []peer.ID, errs map[peer.ID]error) []admin.Outcome {
	out := make([]admin.Outcome, len(publishers))
	for n, id := range publishers {
		out[n] = admin.Outcome{Publisher: id, Error: k.errorText(id, errs[id])}
	}
	return out
}

func (k *Keeper) errorText(id peer.ID, err error) string {
	switch {
	case err == nil:
		return ""
	case errors.Is(err, store.ErrFrozen):
		return admin.ErrFrozen.Error()
	case errors.Is(err, store.ErrNotFound):
		return "not owned or held here"
	case errors.Is(err, admin.ErrNotAllowed), errors.Is(err, admin.ErrBadRequest), errors.Is(err, store.ErrInvalid),
		errors.Is(err, store.ErrUnplaced), errors.Is(err, store.ErrChainBusy), errors.Is(err, admin.ErrBusy),
		errors.Is(err, store.ErrNoSlot), errors.Is(err, liveness.ErrNotExpired):
		return err.Error()
	}
	k.cfg.Log.Error("role not changed", "publisher", id, "err", err)
	return "internal error in this indexer; see its log"
}
