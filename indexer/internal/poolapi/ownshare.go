package poolapi

import (
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

// UseOwnShare stops storing the new content of all publishers but the given ones, and unfreezes a full indexer; see roleops.OwnSharePath.
func (k *Keeper) UseOwnShare(ctx context.Context, own []peer.ID) ([]admin.Outcome, error) {
	if err := k.batchMode(len(own)); err != nil {
		return nil, err
	}
	if !k.cfg.Disk.HasOwnRoom() {
		return nil, admin.ErrDiskFull
	}
	var followed []peer.ID
	for _, a := range k.cfg.Store.Assignments() {
		if a.Role == store.RoleOwner && !slices.Contains(own, a.Publisher) {
			followed = append(followed, a.Publisher)
		}
	}
	for batch := range slices.Chunk(followed, admin.MaxBatch) {
		if err := k.cfg.Store.CloseRoles(batch, time.Now()); err != nil {
			return nil, err
		}
	}
	k.cfg.Log.Info("stopped storing the new content of followed publishers", "publishers", len(followed))
	if err := k.cfg.Disk.UseShare(ctx); err != nil {
		return nil, err
	}
	for _, id := range own { // they may have skimmed advertisements, which leaves no request to reprocess them
		k.cfg.Liveness.Sync(peer.AddrInfo{ID: id})
	}
	return k.outcomes(followed, nil), k.cfg.Liveness.SyncRevisits()
}
