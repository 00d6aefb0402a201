package handover

import (
	"context"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/storeapi"
)

// ResyncHolder carries out a holder's part of a resync. A holder ingests no content, so it cannot restore what an operator has deleted
// from its ranges. It releases the publisher instead, and the pool then fetches those ranges again. If nothing was deleted, it does
// nothing.
func (h *Handover) ResyncHolder(ctx context.Context, publisher peer.ID) error {
	byPublisher, err := h.cfg.Store.ProvidersByPublisher()
	if err != nil {
		return err
	}
	inventory := storeapi.Of(h.cfg.Store).Inventory
	anyDeleted, anyContent := false, false
	for _, provider := range slices.Concat(byPublisher[publisher], []peer.ID{publisher}) {
		deleted, err := inventory.WasDeleted(publisher, provider)
		if err != nil {
			return err
		}
		hasContent, err := inventory.HasContent(provider)
		if err != nil {
			return err
		}
		anyDeleted, anyContent = anyDeleted || deleted, anyContent || hasContent
	}
	switch {
	case !anyDeleted:
		return nil
	case anyContent:
		return fmt.Errorf("%w: this indexer has handed the publisher off and still has some of its content, so it cannot restore the "+
			"deleted part; run %s, and then repeat the resync", admin.ErrRefused, advice.PoolDrain.With(h.cfg.Self))
	}
	errs, err := h.ReleaseAll(ctx, []peer.ID{publisher})
	if err != nil {
		return err
	}
	return errs[publisher]
}
