package handover

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store"
)

// PrepareResync gives up the ranges of a publisher if an operator has deleted all of their content. They then stay true if a freeze or a
// handoff interrupts the resync. An owner starts the chain from scratch. A holder ingests no content, so it releases the publisher, and
// the pool fetches its ranges again.
//
// It reports whether the caller still has to reprocess the chain.
func (h *Handover) PrepareResync(ctx context.Context, publisher peer.ID, role store.Role) (reprocess bool, err error) {
	anyDeleted, anyContent, err := h.examineProviders(publisher)
	switch {
	case err != nil:
		return false, err
	case !anyDeleted, anyContent && role == store.RoleOwner:
		return role == store.RoleOwner, nil
	case anyContent:
		return false, fmt.Errorf("%w: this indexer has handed the publisher off and still has some of its content, so it cannot restore "+
			"the deleted part; run %s, and then repeat the resync", admin.ErrRefused, advice.PoolDrain.With(h.cfg.Self))
	case role == store.RoleOwner:
		h.cfg.Ingester.Forget(publisher)
		defer h.Follow(peer.AddrInfo{ID: publisher})
		return false, storeapi.Of(h.cfg.Store).Bulk.RestartChain(publisher, time.Now())
	}
	errs, err := h.ReleaseAll(ctx, []peer.ID{publisher})
	if err != nil {
		return false, err
	}
	return false, errs[publisher]
}

// examineProviders reports whether an operator has deleted any provider of a publisher, and whether any of them has content.
func (h *Handover) examineProviders(publisher peer.ID) (anyDeleted, anyContent bool, err error) {
	byPublisher, err := h.cfg.Store.ProvidersByPublisher()
	if err != nil {
		return false, false, err
	}
	inventory := storeapi.Of(h.cfg.Store).Inventory
	for _, provider := range slices.Concat(byPublisher[publisher], []peer.ID{publisher}) {
		deleted, err := inventory.WasDeleted(publisher, provider)
		if err != nil {
			return false, false, err
		}
		hasContent, err := inventory.HasContent(provider)
		if err != nil {
			return false, false, err
		}
		anyDeleted, anyContent = anyDeleted || deleted, anyContent || hasContent
	}
	return anyDeleted, anyContent, nil
}
