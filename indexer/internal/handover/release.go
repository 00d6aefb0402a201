package handover

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/internal/coverage/verdicts"
)

// ReleaseAll makes the indexer give up the publishers and delete their content. It returns the errors by publisher.
func (h *Handover) ReleaseAll(ctx context.Context, publishers []peer.ID) (map[peer.ID]error, error) {
	byPublisher, err := h.cfg.Store.ProvidersByPublisher()
	if err != nil {
		return nil, err
	}
	errs := make(map[peer.ID]error, len(publishers))
	for _, id := range publishers {
		errs[id] = h.release(ctx, id, byPublisher[id])
	}
	h.cfg.Reconciler.SweepSoon()
	if err := h.cfg.Liveness.SyncRevisits(); err != nil {
		h.cfg.Log.Warn("cannot start reprocessing the chains that share advertisements with released publishers; will retry", "err", err)
	}
	return errs, nil
}

// release removes one publisher. It first cancels the publisher's sync, which could otherwise add a provider during the
// removal. A new sync may start before the removal is complete, so the steps are repeated until nothing remains.
func (h *Handover) release(ctx context.Context, id peer.ID, candidates []peer.ID) error {
	h.cfg.Liveness.Forget(id)
	if observer := verdicts.ObserverOf(ctx); observer != nil {
		observer.Releasing(id)
	}
	gone := func(p peer.ID) bool { return p == id }
	providers, err := liveness.ServedOnlyBy(ctx, h.cfg.Store, candidates, gone)
	if err != nil {
		return err
	}
	for released := false; ; released = true {
		known, err := h.cfg.Store.Release(id, providers, gone)
		if err != nil {
			return err
		}
		if !known {
			if released {
				h.cfg.Log.Info(
					"publisher released; its providers are removed unless they have "+
						"another publisher", "publisher", id, "providers", len(providers))
			}
			return nil
		}
		h.cfg.Liveness.Forget(id)
	}
}
