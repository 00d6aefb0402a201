package handover

import (
	"context"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/internal/cluster/roleops"
	"github.com/signpost-index/signpost/internal/replicas/verdicts"
)

// checkWaitsFor is how long awaitCheck waits for the store to read the records of one publisher's providers. It must be well below the
// timeout of the assigner's request to release the publisher.
const checkWaitsFor = time.Second

var errChecking = fmt.Errorf("%w: it is checking whether other publishers share the records; try again in a minute", admin.ErrBusy)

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

// ForgetAll removes the expired publishers that the pool has decided to forget. It returns the errors by publisher.
func (h *Handover) ForgetAll(ctx context.Context, requests []roleops.Forget) (map[peer.ID]error, error) {
	byPublisher, err := h.cfg.Store.ProvidersByPublisher()
	if err != nil {
		return nil, err
	}
	errs := make(map[peer.ID]error, len(requests))
	for _, r := range requests {
		gone := func(p peer.ID) bool { return p == r.Publisher }
		err := h.awaitCheck(ctx, r.Publisher, byPublisher[r.Publisher], gone)
		if err == nil {
			err = h.cfg.Liveness.RemoveExpired(ctx, r, byPublisher)
		}
		errs[r.Publisher] = err
	}
	return errs, nil
}

// release removes one publisher. It first cancels the publisher's sync, which could otherwise add a provider during the
// removal. A new sync may start before the removal is complete, so the steps are repeated until nothing remains.
func (h *Handover) release(ctx context.Context, id peer.ID, candidates []peer.ID) error {
	gone := func(p peer.ID) bool { return p == id }
	if err := h.awaitCheck(ctx, id, candidates, gone); err != nil {
		return err
	}
	h.cfg.Liveness.Forget(id)
	if observer := verdicts.ObserverOf(ctx); observer != nil {
		observer.Releasing(id)
	}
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

// awaitCheck makes the store read the records of a publisher's providers, to find out whether other publishers share them. That makes the
// next call of liveness.ServedOnlyBy quick. If the check takes longer than checkWaitsFor, awaitCheck returns errChecking. The check then
// continues in the background, until it is complete or the store is closed.
//
// Only the check may run in the background, not the release. The assigner requests a release after verifying that enough other replicas
// exist, and that may no longer be true when a long check ends.
func (h *Handover) awaitCheck(ctx context.Context, id peer.ID, providers []peer.ID, gone func(peer.ID) bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if _, running := h.checking.LoadOrStore(id, true); running {
		return errChecking
	}
	done := make(chan error, 1)
	go func() {
		_, err := liveness.ServedOnlyBy(context.WithoutCancel(ctx), h.cfg.Store, providers, gone)
		h.checking.Delete(id)
		done <- err
	}()
	select {
	case err := <-done:
		return err
	case <-time.After(checkWaitsFor):
		return errChecking
	}
}
