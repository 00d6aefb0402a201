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
	m := k.cfg.PoolMap.Read()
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
