// Package poolmap stores an indexer's copy of the pool map, which lists the members of the pool and their publishers.
package poolmap

import (
	"log/slog"
	"path/filepath"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/durable"
)

// FileName is the name of the file in the data directory that stores the pool map. The map is only a hint, so an
// unreadable file is treated as missing.
const FileName = "poolmap.json"

// File is the stored pool map of an indexer.
type File struct {
	DataDir string
	Log     *slog.Logger
}

func (f File) path() string { return filepath.Join(f.DataDir, FileName) }

// Read returns the stored map, or one with version 0 if there is none.
func (f File) Read() admin.PoolMap {
	var m admin.PoolMap
	if err := durable.ReadJSON(f.path(), &m); err != nil {
		f.Log.Warn("cannot read the saved publisher assignments (pool map); "+
			"continuing without them until an assigner sends them", "err", err)
		return admin.PoolMap{}
	}
	return m
}

// Write durably replaces the stored map.
func (f File) Write(m admin.PoolMap) error { return durable.ReplaceJSON(f.path(), m) }
