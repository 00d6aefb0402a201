package maintenance

import (
	"context"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// This file has the parts of the operator's API for a pool that has segments.

var errAffectsReplicas = fmt.Errorf("%w: a deletion affects all replicas, so it must be requested for the whole pool: add --whole-pool",
	admin.ErrRefused)

// prepareRemoval returns nil if the store can delete the rest of a provider. It returns admin.ErrBusy while the indexer has items that only
// another member can kill.
func (o *Operator) prepareRemoval(ctx context.Context, provider peer.ID) error {
	if !o.cfg.Policy.Pool().Deletes(provider) && len(o.cfg.PoolMap.Members()) > 0 {
		return errAffectsReplicas
	}
	hasItems, err := o.cfg.Member.RequestDeletion(ctx, provider)
	if hasItems {
		return errors.Join(fmt.Errorf("%w: it is waiting for the owners of the provider's publishers", admin.ErrBusy), err)
	}
	return err
}
