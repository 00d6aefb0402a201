// Package reconcile reconciles the content in an indexer's store with the publishers that are assigned to the indexer.
// It adopts or reports content whose publisher is not assigned.
package reconcile

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/memo"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/store"
)

const (
	// retryDelay is the delay before the Reconciler retries after it has failed to adopt publishers.
	retryDelay = 10 * time.Second
	// unassignedCacheFactor is how long a report of unassigned content is cached, as a multiple of the time needed to
	// compute the report. This limits the reports to 5 % of one CPU.
	unassignedCacheFactor = 20
)

// Config configures a Reconciler.
type Config struct {
	Store        *store.Store
	Allowed      func(peer.ID) bool // reports whether the policy allows a publisher
	AssignedOnly bool               // the indexer is a member of a pool
	AdoptRelayed bool               // see store.Adoption.Relayed
	Log          *slog.Logger
}

// Reconciler ensures that the pool knows about all content that this indexer stores. It has two tasks:
//   - Adoption makes the indexer the owner of publishers whose content is already in the store.
//   - A report lists any remaining content whose publisher is not assigned to the indexer.
type Reconciler struct {
	store    store.Inventory
	adoption store.Adoption
	adoptAll func(context.Context, store.Adoption) ([]peer.ID, error)
	log      *slog.Logger

	wake   chan struct{} // capacity 1
	report memo.Last[string, *admin.Unassigned]

	changes  *changetrack.Log
	assigned func(peer.ID) bool
	mu       wait.Mutex // guards clean; held while the store is read
	clean    cleanState
}

// cleanState is a state of the store that had no unassigned content. The zero value matches no state.
type cleanState struct {
	rolesVersion string
	next         changetrack.Position
}

// Open creates the Reconciler. In a pool, the indexer also becomes the owner of every publisher whose content
// is already in the store. This happens before the indexer serves any request, so the assigner never sees content that
// has no owner. If the store cannot be written, the indexer still starts, and the Run method retries.
func Open(cfg Config) *Reconciler {
	r := &Reconciler{
		store:    cfg.Store.Inventory,
		adoption: store.Adoption{Allowed: cfg.Allowed, Relayed: cfg.AdoptRelayed},
		adoptAll: cfg.Store.Adopt,
		log:      cfg.Log,
		wake:     make(chan struct{}, 1),
		changes:  cfg.Store.ChangeLog,
		assigned: func(id peer.ID) bool {
			_, ok := cfg.Store.Assignment(id)
			return ok
		},
	}
	r.report.Rest = unassignedCacheFactor
	if cfg.AssignedOnly && r.adopt(context.Background()) != nil {
		r.AdoptSoon()
	}
	return r
}

// AdoptSoon schedules a scan for stored publishers that the indexer should own. It is called after a policy change,
// which may have unblocked publishers.
func (r *Reconciler) AdoptSoon() { wait.Wake(r.wake) }

// Run performs the scheduled adoptions until ctx ends. Only a member of a pool may call it.
func (r *Reconciler) Run(ctx context.Context) error {
	var failures wait.Streak
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-retry:
		case <-r.wake:
		}
		retry = nil
		err := r.adopt(ctx)
		if level := failures.Level(err, slog.LevelError); err != nil && ctx.Err() == nil {
			r.log.Log(ctx, level, "cannot reconcile the stored content with this indexer's publisher "+
				"assignments; retrying", "in", retryDelay, "err", err)
			retry = time.After(retryDelay)
		}
	}
}

func (r *Reconciler) adopt(ctx context.Context) error {
	adoption := r.adoption
	adoption.Time = time.Now()
	adopted, err := r.adoptAll(ctx, adoption)
	if err == nil && len(adopted) > 0 {
		r.log.Info("took on unassigned publishers whose content is already "+
			"in the store", "publishers", len(adopted), "elapsed", time.Since(adoption.Time))
	}
	return err
}

// Unassigned reports stored content whose publishers are not assigned to this indexer, or returns nil if there is none.
// The report is cached under the key rolesVersion. A result of nil stays valid while only assigned publishers change.
func (r *Reconciler) Unassigned(ctx context.Context, rolesVersion string) *admin.Unassigned {
	r.mu.Lock()
	defer r.mu.Unlock()
	changes := r.changes.Since(r.clean.next)
	unassigned := func(id peer.ID) bool { return !r.assigned(id) }
	if rolesVersion == r.clean.rolesVersion && !changes.All && !slices.ContainsFunc(changes.Publishers, unassigned) {
		r.clean.next = changes.Next
		return nil
	}
	return r.report.Get(rolesVersion, func(time.Time) *admin.Unassigned {
		// The report is cached for other callers, so it must not depend on this caller's deadline.
		found := r.findUnassigned(context.WithoutCancel(ctx))
		r.clean = cleanState{}
		if found == nil && r.adoption.Relayed { // the change log omits relayed records, so there must be no relay
			r.clean = cleanState{rolesVersion, changes.Next}
		}
		return found
	})
}

func (r *Reconciler) findUnassigned(ctx context.Context) *admin.Unassigned {
	found, err := r.store.Unassigned(ctx, r.adoption.Allowed)
	if err != nil {
		// Flag the report as unreadable instead of returning an error. The same response lists the indexer's roles,
		// which are still valid. The assigner needs those roles to replace a damaged indexer.
		return &admin.Unassigned{Unreadable: true}
	}
	if len(found.Publishers)+len(found.Relayed) == 0 {
		return nil
	}
	return &admin.Unassigned{
		Publishers: found.Publishers[:min(len(found.Publishers), admin.MaxUnassigned)],
		Relayed:    found.Relayed[:min(len(found.Relayed), admin.MaxUnassigned)],
	}
}
