package poolmap

import (
	"log/slog"
	"path/filepath"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/durable"
)

// FileName is the name of the file in the data directory that stores the pool map, and patchFileName is that of its newest patch. The
// map is only a hint, so an unreadable file is treated as missing.
const (
	FileName      = "poolmap.json"
	patchFileName = "poolmap-patch.json"
)

// file is the stored pool map of an indexer.
type file struct {
	dataDir string
	log     *slog.Logger
}

// storedPatch is the content of patchFileName. It applies only to the map with the version Base.
type storedPatch struct {
	Base  uint64
	Patch admin.PoolMap
}

// readJSON returns the content of a file, or the zero value.
func readJSON[T any](f file, name string) T {
	var content, none T
	if err := durable.ReadJSON(filepath.Join(f.dataDir, name), &content); err != nil {
		f.warn(err)
		return none
	}
	return content
}

func (f file) warn(err error) {
	f.log.Warn("cannot read the saved publisher assignments (pool map); continuing without them until an assigner sends them", "err", err)
}

// read returns the stored map without its field Packed, or one with version 0 if there is none.
func (f file) read() admin.PoolMap {
	m := readJSON[admin.PoolMap](f, FileName)
	m.Packed = nil
	return f.patched(m)
}

// readPacked is like read, but includes the field Packed.
func (f file) readPacked() admin.PoolMap { return f.patched(readJSON[admin.PoolMap](f, FileName)) }

// patched applies the stored patch, if it belongs to the map.
func (f file) patched(m admin.PoolMap) admin.PoolMap {
	stored := readJSON[storedPatch](f, patchFileName)
	if m.Version == 0 || stored.Base != m.Version {
		return m
	}
	if m.Packed != nil {
		var err error
		if m.Packed, err = PatchPacked(m, stored.Patch); err != nil {
			f.warn(err)
			return admin.PoolMap{}
		}
	}
	return Patch(m, stored.Patch)
}

// write durably replaces the stored map.
func (f file) write(m admin.PoolMap) error {
	return durable.ReplaceJSON(filepath.Join(f.dataDir, FileName), m)
}

// base returns the version of the complete map from which the stored map is derived, given the stored map's version.
func (f file) base(version uint64) uint64 {
	if stored := readJSON[storedPatch](f, patchFileName); stored.Patch.Version == version {
		return stored.Base
	}
	return version
}

// writePatch durably replaces the patch for the map with the version base.
func (f file) writePatch(base uint64, patch admin.PoolMap) error {
	return durable.ReplaceJSON(filepath.Join(f.dataDir, patchFileName), storedPatch{base, patch})
}
