package poolapi

import (
	"context"
	"fmt"

	"github.com/signpost-index/signpost/api/admin"
)

// PoolMap implements admin.RoleKeeper.
func (k *Keeper) PoolMap(context.Context) (admin.PoolMap, error) {
	if err := k.assignerMode(); err != nil {
		return admin.PoolMap{}, err
	}
	m := k.cfg.PoolMap.ReadPacked()
	if m.Version == 0 {
		return m, fmt.Errorf("pool map %w", admin.ErrNotFound)
	}
	return m, nil
}

// SetPoolMap stores the map, unless the stored one has the same or a higher version.
func (k *Keeper) SetPoolMap(_ context.Context, m admin.PoolMap) error {
	if err := k.assignerMode(); err != nil {
		return err
	}
	return k.cfg.PoolMap.Set(m)
}

// PatchPoolMap implements admin.PoolMapPatcher. It ignores a patch that is older than the stored map.
func (k *Keeper) PatchPoolMap(_ context.Context, base uint64, patch admin.PoolMap) error {
	if err := k.assignerMode(); err != nil {
		return err
	}
	return k.cfg.PoolMap.Patch(base, patch)
}
