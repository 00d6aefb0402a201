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
	"github.com/signpost-index/signpost/indexer/internal/damage"
	"github.com/signpost-index/signpost/indexer/internal/diskwatch"
	"github.com/signpost-index/signpost/indexer/internal/growth"
	"github.com/signpost-index/signpost/indexer/internal/handover"
	"github.com/signpost-index/signpost/indexer/internal/lag"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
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
	Replica      *replica.Reporter
	Reader       *reading.Reader
	Member       *replication.Member // nil without an index secret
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
func (k *Keeper) Open(_ context.Context, publishers []peer.ID) ([]admin.Outcome, error) {
	if err := k.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	return k.outcomes(publishers, k.open(publishers)), nil
}

// open makes the indexer an owner of the publishers, and returns the errors by publisher.
func (k *Keeper) open(publishers []peer.ID) map[peer.ID]error {
	errs := make(map[peer.ID]error, len(publishers))
	var allowed []peer.ID
	for _, id := range publishers {
		// The indexer can keep the log of a publisher that its own policy blocks. It then only follows the other owners.
		isShared := k.cfg.Member != nil && k.cfg.Member.HasOtherOwner(id)
		if errs[id] = admin.ErrNotAllowed; k.cfg.Policy.Replicates(id) || isShared {
			allowed = append(allowed, id)
		}
	}
	own := k.ownAlone
	if k.cfg.Member != nil {
		own = k.ownWithOthers
	}
	for n, err := range own(allowed) {
		errs[allowed[n]] = err
	}
	return errs
}

// ownWithOthers makes a member that shares its logs an owner of publishers. It returns an error or nil for each.
func (k *Keeper) ownWithOthers(publishers []peer.ID) []error {
	if k.cfg.Store.Frozen() {
		return slices.Repeat([]error{store.ErrFrozen}, len(publishers))
	}
	errs := k.cfg.Member.Own(publishers)
	for n, err := range errs {
		if errors.Is(err, store.ErrLogBusy) {
			errs[n] = fmt.Errorf("%w: %w", admin.ErrBusy, err)
		}
	}
	return errs
}

// ownAlone is like ownWithOthers, for an indexer that reads its chains itself.
func (k *Keeper) ownAlone(publishers []peer.ID) []error {
	isNew := make([]bool, len(publishers))
	for n, id := range publishers {
		isNew[n] = k.cfg.Handover.IsNewChain(id)
	}
	errs := k.cfg.Store.Open(publishers, time.Now())
	for n, id := range publishers {
		if errs[n] != nil {
			continue
		}
		if isNew[n] {
			k.cfg.Liveness.Assigned(id, 0)
		}
		k.cfg.Liveness.Sync(peer.AddrInfo{ID: id})
		k.cfg.Log.Debug("publisher owned", "publisher", id)
	}
	return errs
}

// SetOrders implements admin.RoleKeeper.
func (k *Keeper) SetOrders(_ context.Context, orders []roleops.Order) error {
	if err := k.assignerMode(); err != nil {
		return err
	}
	if k.cfg.Member == nil {
		return admin.ErrNotSupported
	}
	k.cfg.Member.SetOrders(orders)
	return nil
}

// Release implements admin.RoleKeeper.
func (k *Keeper) Release(ctx context.Context, publishers []peer.ID) ([]admin.Outcome, error) {
	if err := k.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	var errs map[peer.ID]error
	release := func() { errs = k.cfg.Handover.ReleaseAll(ctx, publishers) }
	if k.cfg.PoolMap.Replicas() <= 1 && !k.notice.isAnnounced() {
		release()
	} else if err := k.notice.during(ctx, k.notice.remainingFor(publishers), release); err != nil {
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
	outcomes := make([]admin.Outcome, len(requests))
	for n, r := range requests {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		outcomes[n] = admin.Outcome{Publisher: r.Publisher, Error: k.errorText(r.Publisher, k.cfg.Liveness.RemoveExpired(r))}
	}
	return outcomes, nil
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
		errors.Is(err, admin.ErrBusy), errors.Is(err, liveness.ErrNotExpired):
		return err.Error()
	}
	k.cfg.Log.Error("role not changed", "publisher", id, "err", err)
	return "internal error in this indexer; see its log"
}
