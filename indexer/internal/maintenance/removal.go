package maintenance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// This file has the checks before a member of a pool deletes a provider, which affects all replicas.

var errAffectsReplicas = fmt.Errorf("%w: a deletion affects all replicas, so it must be requested for the whole pool: add --whole-pool",
	admin.ErrRefused)

// prepareRemoval returns nil if the store can delete the rest of a provider. It returns admin.ErrBusy while the indexer has items that only
// another member can kill.
func (o *Operator) prepareRemoval(ctx context.Context, provider peer.ID) error {
	if !o.cfg.Policy.Pool().Deletes(provider) && len(o.cfg.PoolMap.Members()) > 0 {
		if isUnassigned, err := o.hasOnlyUnassigned(provider); isUnassigned || err != nil {
			return err
		}
		return errAffectsReplicas
	}
	hasItems, err := o.cfg.Member.RequestDeletion(ctx, provider)
	if hasItems {
		return errors.Join(fmt.Errorf("%w: it is waiting for the owners of the provider's publishers", admin.ErrBusy), err)
	}
	return err
}

// hasOnlyUnassigned reports whether the store has content of a provider, but has no role for any of its publishers. The pool does not
// replicate that content. It returns admin.ErrNotFound if the store has nothing of the provider.
func (o *Operator) hasOnlyUnassigned(provider peer.ID) (bool, error) {
	const pageSize = 1024
	isAssigned := func(publisher peer.ID) bool {
		_, ok := o.cfg.Store.Assignment(publisher)
		return ok
	}
	registered, isRegistered, err := o.cfg.Store.Provider(provider)
	if err != nil || isAssigned(registered.Publisher) {
		return false, err
	}
	hasContent := false
	for from, more := []byte(nil), true; more; more = from != nil {
		contexts, next, err := o.cfg.Store.Reader.ContextsOf(provider, from, pageSize)
		if err != nil || slices.ContainsFunc(slices.Collect(maps.Keys(contexts)), isAssigned) {
			return false, err
		}
		hasContent, from = hasContent || len(contexts) > 0, next
	}
	if !hasContent && !isRegistered {
		return false, fmt.Errorf("provider %w", admin.ErrNotFound)
	}
	return hasContent, nil
}
