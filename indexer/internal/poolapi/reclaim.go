package poolapi

import (
	"context"
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/store"
)

// Reclaim drops and extends empty ranges; see roleops.Reclaim.
func (k *Keeper) Reclaim(_ context.Context, requests []roleops.Reclaim) ([]admin.Outcome, error) {
	if err := k.batchMode(len(requests)); err != nil {
		return nil, err
	}
	outcomes := make([]admin.Outcome, len(requests))
	for n, r := range requests {
		outcomes[n].Publisher = r.Publisher
		if err := k.reclaim(r); err != nil {
			outcomes[n].Error = k.errorText(r.Publisher, err)
		}
	}
	return outcomes, nil
}

func (k *Keeper) reclaim(r roleops.Reclaim) error {
	from, fromErr := parseBound(r.From)
	to, toErr := parseBound(r.To)
	newFrom, newFromErr := parseBound(r.NewFrom)
	if err := errors.Join(fromErr, toErr, newFromErr); err != nil {
		return fmt.Errorf("%w: a range of %s: %w", admin.ErrBadRequest, r.Publisher, err)
	}
	bulk, section := k.cfg.Store.Bulk, store.Section{From: from, To: to}
	if r.Extend {
		return bulk.ExtendRange(r.Publisher, section, newFrom)
	}
	return bulk.DropRange(r.Publisher, section)
}

// lacksOnlyRemovedContent reports whether an empty range of the publisher shows that the publisher has removed its content. That is not
// the case if the indexer has lost, deleted or rejected content, which must return to the range when it is restored.
func (k *Keeper) lacksOnlyRemovedContent(publisher peer.ID) (bool, error) {
	st, _, err := k.cfg.Store.RoleState(publisher)
	if err != nil {
		return false, err
	}
	deleted, err := k.cfg.Store.Inventory.WasDeleted(publisher, publisher)
	if err != nil || deleted || k.cfg.Damage.Detail() != "" {
		return false, err
	}
	o := k.cfg.Reader.Role(st).Obstacles
	return o.Rejected == 0 && o.Doubt == "" && !o.Inactive && !o.Deleted, nil
}
