// Package poolmap stores an indexer's copy of the pool map, which lists the members of the pool and their publishers.
package poolmap

import (
	"log/slog"
	"path/filepath"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/poolmaps"
	"github.com/signpost-index/signpost/internal/durable"
)

// FileName is the name of the file in the data directory that stores the pool map, and patchFileName is that of its newest patch. The
// map is only a hint, so an unreadable file is treated as missing.
const (
	FileName      = "poolmap.json"
	patchFileName = "poolmap-patch.json"
)

// File is the stored pool map of an indexer.
type File struct {
	DataDir string
	Log     *slog.Logger
}

// storedPatch is the content of patchFileName. It applies only to the map with the version Base.
type storedPatch struct {
	Base  uint64
	Patch admin.PoolMap
}

// read returns the content of a file, or the zero value.
func read[T any](f File, name string) T {
	var content, none T
	if err := durable.ReadJSON(filepath.Join(f.DataDir, name), &content); err != nil {
		f.warn(err)
		return none
	}
	return content
}

func (f File) warn(err error) {
	f.Log.Warn("cannot read the saved publisher assignments (pool map); continuing without them until an assigner sends them", "err", err)
}

// Read returns the stored map without its field Packed, or one with version 0 if there is none.
func (f File) Read() admin.PoolMap {
	m := read[admin.PoolMap](f, FileName)
	m.Packed = nil
	return f.patched(m)
}

// ReadPacked is like Read, but includes the field Packed.
func (f File) ReadPacked() admin.PoolMap { return f.patched(read[admin.PoolMap](f, FileName)) }

// patched applies the stored patch, if it belongs to the map.
func (f File) patched(m admin.PoolMap) admin.PoolMap {
	stored := read[storedPatch](f, patchFileName)
	if m.Version == 0 || stored.Base != m.Version {
		return m
	}
	if m.Packed != nil {
		var err error
		if m.Packed, err = poolmaps.PatchPacked(m, stored.Patch); err != nil {
			f.warn(err)
			return admin.PoolMap{}
		}
	}
	return poolmaps.Patch(m, stored.Patch)
}

// Write durably replaces the stored map.
func (f File) Write(m admin.PoolMap) error {
	return durable.ReplaceJSON(filepath.Join(f.DataDir, FileName), m)
}

// Base returns the version of the complete map from which the stored map is derived, given the stored map's version.
func (f File) Base(version uint64) uint64 {
	if stored := read[storedPatch](f, patchFileName); stored.Patch.Version == version {
		return stored.Base
	}
	return version
}

// WritePatch durably replaces the patch for the map with the version base.
func (f File) WritePatch(base uint64, patch admin.PoolMap) error {
	return durable.ReplaceJSON(filepath.Join(f.DataDir, patchFileName), storedPatch{base, patch})
}
