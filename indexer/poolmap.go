package indexer

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/poolstate"
	"github.com/signpost-index/signpost/internal/durable"
)

// poolMapFile, in the data directory, stores the assigner's pool map. The map is only a hint, so an unreadable file is
// treated as missing.
const poolMapFile = "poolmap.json"

func (ix *Indexer) poolMapPath() string { return filepath.Join(ix.cfg.DataDir, poolMapFile) }

// readPoolMap returns the stored map, or one with version 0 if there is none.
func (ix *Indexer) readPoolMap() admin.PoolMap {
	var m admin.PoolMap
	if err := durable.ReadJSON(ix.poolMapPath(), &m); err != nil {
		ix.log.Warn("cannot read the saved publisher assignments (pool map); "+
			"continuing without them until an assigner sends them", "err", err)
		return admin.PoolMap{}
	}
	return m
}

func (r local) PoolMap(context.Context) (admin.PoolMap, error) {
	if err := r.assignerMode(); err != nil {
		return admin.PoolMap{}, err
	}
	m := r.ix.readPoolMap()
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
	if r.ix.copier.members.Load().version >= m.Version && r.ix.readPoolMap().Version >= m.Version {
		return nil
	}
	if err := durable.ReplaceJSON(r.ix.poolMapPath(), m); err != nil {
		return fmt.Errorf("%w: store the pool map: %w", admin.ErrUnavailable, err)
	}
	r.ix.copier.setMap(m)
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
