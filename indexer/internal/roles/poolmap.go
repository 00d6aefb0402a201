package roles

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
	k.mapping.Lock()
	defer k.mapping.Unlock()
	// Skip the write only if both the map in memory and the file are up to date. Checking the file lets m replace a
	// damaged one.
	if k.cfg.Copier.MapVersion() >= m.Version && k.cfg.PoolMap.Read().Version >= m.Version {
		return nil
	}
	if err := k.cfg.PoolMap.Write(m); err != nil {
		return fmt.Errorf("%w: store the pool map: %w", admin.ErrUnavailable, err)
	}
	k.cfg.Copier.SetMap(m)
	return nil
}

// PatchPoolMap implements admin.PoolMapPatcher. It ignores a patch that is older than the stored map.
func (k *Keeper) PatchPoolMap(_ context.Context, base uint64, patch admin.PoolMap) error {
	if err := k.assignerMode(); err != nil {
		return err
	}
	k.mapping.Lock()
	defer k.mapping.Unlock()
	version := k.cfg.Copier.MapVersion()
	if version == 0 || k.cfg.PoolMap.Base(version) != base {
		return fmt.Errorf("pool map %d %w", base, admin.ErrNotFound)
	}
	if patch.Version < version {
		return nil
	}
	if err := k.cfg.PoolMap.WritePatch(base, patch); err != nil {
		return fmt.Errorf("%w: store the pool map: %w", admin.ErrUnavailable, err)
	}
	k.cfg.Copier.SetMapVersion(patch.Version)
	return nil
}
