package handover

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store"
)

// When an operator deletes a provider's content, the indexer keeps reporting the ranges that contained it. A later resync of the publisher
// asks for that content to be restored. An indexer that cannot restore the content itself stops reporting those ranges. The pool then
// fetches the ranges again, as it does after the loss of an indexer.

// PrepareResync prepares the resync of a publisher, and reports whether the caller still has to reprocess the chain.
//
// If an operator has deleted content of the publisher, the indexer gives up its ranges of the chain. The exception is an owner that still
// has other content of the publisher: it keeps its ranges, and restores the deleted content by reprocessing the chain.
func (h *Handover) PrepareResync(ctx context.Context, publisher peer.ID, role store.Role) (reprocess bool, err error) {
	byPublisher, err := h.cfg.Store.ProvidersByPublisher()
	if err != nil {
		return false, err
	}
	anyDeleted, anyContent, err := h.examineProviders(publisher, byPublisher[publisher])
	switch {
	case err != nil:
		return false, err
	case !anyDeleted, anyContent && role == store.RoleOwner:
		return role == store.RoleOwner, nil
	case anyContent:
		return false, h.disclaim(publisher)
	case role == store.RoleOwner:
		h.cfg.Ingester.Forget(publisher)
		defer h.Follow(peer.AddrInfo{ID: publisher})
		return false, h.cfg.Store.Bulk.RestartChain(publisher, time.Now())
	}
	errs, err := h.ReleaseAll(ctx, []peer.ID{publisher})
	if err != nil {
		return false, err
	}
	return false, errs[publisher]
}

// AbandonResync handles a publisher that the indexer has handed off while a resync was still pending. The indexer can then no longer
// restore content that an operator has deleted. If there is such content, AbandonResync gives up the publisher's ranges.
func (h *Handover) AbandonResync(publisher peer.ID, providers []peer.ID) error {
	request, _, err := h.cfg.Store.Revisit(publisher)
	if err != nil || !request.All {
		return err
	}
	anyDeleted, _, err := h.examineProviders(publisher, providers)
	if err != nil || !anyDeleted {
		return err
	}
	return h.disclaim(publisher)
}

func (h *Handover) disclaim(publisher peer.ID) error {
	h.cfg.Log.Info("cannot restore deleted content after a handoff; leaving it to other indexers", "publisher", publisher)
	return h.cfg.Store.Bulk.DisclaimRanges(publisher, time.Now())
}

// examineProviders reports whether an operator has deleted any provider of a publisher, and whether any of them has content.
func (h *Handover) examineProviders(publisher peer.ID, providers []peer.ID) (anyDeleted, anyContent bool, err error) {
	inventory := h.cfg.Store.Inventory
	for _, provider := range slices.Concat(providers, []peer.ID{publisher}) {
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
