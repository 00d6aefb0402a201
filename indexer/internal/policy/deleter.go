package policy

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/cluster/poolpolicy"
	"github.com/signpost-index/signpost/store"
)

// Deleter deletes the providers that the pool's policy deletes.
//
// It compares the store with the policy instead of reacting to a command. It therefore also covers an indexer that was down or has been
// restored, and content that was copied from such an indexer. The progress of each chain stays, so the pool sees no loss.
type Deleter struct {
	Policy *Keeper
	Store  *store.Store
	// Remove is admin.Operator.RemoveProvider.
	Remove func(context.Context, peer.ID) error

	checked   atomic.Pointer[poolpolicy.Policy] // the policy of the last successful check
	providers uint64                            // the version of the store's providers at that time
	failures  wait.Streak
}

// Check makes the deletions that are due. It must not be called concurrently.
func (d *Deleter) Check(ctx context.Context) {
	current, last := d.Policy.Pool(), d.checked.Load()
	providers := d.Store.Inventory.ProviderVersion()
	if current == last && providers == d.providers {
		return
	}
	isWaiting := false
	for _, id := range current.Deleted() {
		if ctx.Err() != nil || d.Policy.Pool() != current {
			return
		}
		_, _, registered, err := d.Store.ProviderEntry(id)
		// Relayed records have no registered provider, so a new rule is applied in any case.
		if err == nil && (registered || last == nil || !last.Deletes(id)) {
			err = d.Remove(ctx, id)
		}
		if errors.Is(err, admin.ErrBusy) {
			d.Policy.cfg.Log.Debug("cannot finish the deletion of a provider yet", "provider", id, "err", err)
			isWaiting = true
		} else if err != nil && !errors.Is(err, admin.ErrNotFound) {
			d.Policy.cfg.Log.Log(ctx, d.failures.Fail(slog.LevelError), "cannot delete a provider; will retry", "provider", id, "err", err)
			return
		}
	}
	d.failures.End()
	if isWaiting {
		return
	}
	d.providers = providers
	d.checked.Store(current)
}

// HasApplied reports whether the deletions of the given policy are complete.
func (d *Deleter) HasApplied(p *poolpolicy.Policy) bool {
	return d.checked.Load() == p || len(p.Deleted()) == 0
}
