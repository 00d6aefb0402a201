package indexer

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
)

func (r local) PoolMap(context.Context) (admin.PoolMap, error) {
	if err := r.assignerMode(); err != nil {
		return admin.PoolMap{}, err
	}
	m := r.ix.poolMap.Read()
	if m.Version == 0 {
		return m, fmt.Errorf("pool map %w", admin.ErrNotFound)
	}
	return m, nil
}

// SetPoolMap stores the map, unless the stored one has the same or a higher version.
func (r local) SetPoolMap(_ context.Context, m admin.PoolMap) error {
	if err := r.assignerMode(); err != nil {
		return err
	}
	r.ix.mapping.Lock()
	defer r.ix.mapping.Unlock()
	// Skip the write only if both the map in memory and the file are up to date. Checking the file lets m replace a
	// damaged one.
	if r.ix.copier.MapVersion() >= m.Version && r.ix.poolMap.Read().Version >= m.Version {
		return nil
	}
	if err := r.ix.poolMap.Write(m); err != nil {
		return fmt.Errorf("%w: store the pool map: %w", admin.ErrUnavailable, err)
	}
	r.ix.copier.SetMap(m)
	return nil
}

// poolStateFile is the file in the data directory that stores this indexer's copy of the pool's operator settings.
const poolStateFile = "poolstate.json"

// openPoolState returns the HTTP handler that stores and serves this indexer's copy of the pool's operator settings.
func (ix *Indexer) openPoolState() http.Handler {
	state, err := poolstate.Open(filepath.Join(ix.cfg.DataDir, poolStateFile))
	if err != nil {
		ix.log.Warn("cannot read the saved operators' requests (intents); the assigner will send them again", "err", err)
	}
	return state
}
