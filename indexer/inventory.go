package indexer

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/internal/coverage/branch"
	"github.com/signpost-index/signpost/internal/memo"
	"github.com/signpost-index/signpost/internal/wait"
	"github.com/signpost-index/signpost/store"
)

const (
	// inventoryRetry is the delay before a failed adoption or sweep is repeated.
	inventoryRetry = 10 * time.Second
	// unassignedRest is how long a report of unassigned content is cached, as a multiple of the time
	// that it took. It limits these reports to 5 % of one CPU.
	unassignedRest = 20
)

// inventory ensures that the pool knows about all content of an indexer that is a pool member. It adopts
// the publishers whose content is already in the store, deletes what released publishers leave behind,
// and reports the content that remains without a role.
type inventory struct {
	store    bulk.Inventory
	adoption bulk.Adoption
	log      *slog.Logger

	wake       chan struct{} // capacity 1
	shouldScan atomic.Bool   // there may be publishers to adopt
	report     memo.Last[string, *admin.Unassigned]
}

// openInventory adopts the stored publishers if the indexer is a pool member. It does that before the
// indexer serves anything, so the assigner never sees the content without its roles. If the store
// cannot be written, the indexer starts nevertheless, and run retries.
func openInventory(st *store.Store, cfg Config, allowed func(peer.ID) bool, log *slog.Logger) *inventory {
	v := &inventory{
		store:    bulk.InventoryOf(st),
		adoption: bulk.Adoption{Allowed: allowed, Relayed: cfg.Relay == nil, NamePart: branch.NamePart},
		log:      log,
		wake:     make(chan struct{}, 1),
	}
	v.report.Rest = unassignedRest
	if cfg.AssignedOnly && v.adopt(context.Background()) != nil {
		v.adoptSoon()
	}
	return v
}

// adoptSoon schedules an adoption. The caller has changed the policy, which may have unblocked publishers.
func (v *inventory) adoptSoon() {
	v.shouldScan.Store(true)
	wait.Wake(v.wake)
}

// sweepSoon schedules a sweep. The caller has released publishers or removed a provider.
func (v *inventory) sweepSoon() { wait.Wake(v.wake) }

// run does the scheduled work until ctx ends. It begins with a sweep, which a restart may have interrupted.
func (v *inventory) run(ctx context.Context) error {
	var failures wait.Streak
	for {
		var err error
		if v.shouldScan.Swap(false) {
			if err = v.adopt(ctx); err != nil {
				v.shouldScan.Store(true)
			}
		}
		err = errors.Join(err, v.store.SweepReleased(ctx))
		var retry <-chan time.Time
		level := failures.Level(err, slog.LevelError)
		if err != nil && ctx.Err() == nil {
			v.log.Log(ctx, level, "stored content could not be reconciled with the roles; retrying", "in", inventoryRetry, "err", err)
			retry = time.After(inventoryRetry)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-retry:
		case <-v.wake:
		}
	}
}

func (v *inventory) adopt(ctx context.Context) error {
	adoption := v.adoption
	adoption.Time = time.Now()
	adopted, err := v.store.Adopt(ctx, adoption)
	if err == nil && len(adopted) > 0 {
		v.log.Info("adopted the publishers of stored content", "publishers", len(adopted), "elapsed", time.Since(adoption.Time))
	}
	return err
}

// unassigned returns the content that the roles of this version do not cover, or nil if there is none.
func (v *inventory) unassigned(ctx context.Context, rolesVersion string) *admin.Unassigned {
	return v.report.Get(rolesVersion, func(time.Time) *admin.Unassigned {
		// The report is cached for other callers, so it must not depend on this caller's deadline.
		found, err := v.store.Unassigned(context.WithoutCancel(ctx), v.adoption.Allowed)
		if err != nil {
			// The roles are still valid, and the assigner needs them to replace a damaged indexer.
			return &admin.Unassigned{Unreadable: true}
		}
		if len(found.Publishers)+len(found.Relayed) == 0 {
			return nil
		}
		return &admin.Unassigned{
			Publishers: found.Publishers[:min(len(found.Publishers), admin.MaxUnassigned)],
			Relayed:    found.Relayed[:min(len(found.Relayed), admin.MaxUnassigned)],
		}
	})
}
