package handover

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/verdicts"
)

// ReleaseAll makes the indexer give up the publishers and delete their content. It returns the errors by publisher.
func (h *Handover) ReleaseAll(ctx context.Context, publishers []peer.ID) map[peer.ID]error {
	errs := make(map[peer.ID]error, len(publishers))
	for _, id := range publishers {
		errs[id] = h.release(ctx, id)
	}
	return errs
}

// release removes one publisher. It first cancels the publisher's sync, which could otherwise add a provider during the
// removal. A new sync may start before the removal is complete, so the steps are repeated until nothing remains.
func (h *Handover) release(ctx context.Context, id peer.ID) error {
	// The assigner has verified that enough other replicas exist, which may no longer be true once it has stopped waiting.
	if err := ctx.Err(); err != nil {
		return err
	}
	h.cfg.Liveness.Forget(id)
	if observer := verdicts.ObserverOf(ctx); observer != nil {
		observer.Deleting(id)
	}
	for released := false; ; released = true {
		known, err := h.cfg.Store.Release(id)
		if err != nil {
			return err
		}
		if !known {
			if released {
				h.cfg.Log.Info("publisher released; its providers are removed unless they have another publisher", "publisher", id)
			}
			return nil
		}
		h.cfg.Liveness.Forget(id)
	}
}
