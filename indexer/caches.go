package indexer

import (
	"errors"
	"os"
	"path/filepath"
)

// cacheDirs returns the directories that limitCaches limits.
func (ix *Indexer) cacheDirs() []string {
	if ix.mirror == nil {
		return nil
	}
	return []string{filepath.Join(ix.cfg.DataDir, mirrorSpoolDir)}
}

// limitCaches shrinks the mirror's spool as the disk or the quota fills, so that it does not freeze the indexer.
func (ix *Indexer) limitCaches() {
	if ix.mirror != nil {
		untilFrozen, mirrorFull := ix.disk.MirrorLimits()
		ix.mirror.Limit(min(untilFrozen, ix.disk.CacheLimit()), mirrorFull)
	}
}

// deleteObsoleteFiles deletes the cached blocks that a member with a store of format 10 has left, because they count toward the quota. It
// keeps any other files in their directory.
func (ix *Indexer) deleteObsoleteFiles() {
	if !ix.cfg.AssignedOnly {
		return
	}
	dir := filepath.Join(ix.cfg.DataDir, "recent")
	entries, _ := os.ReadDir(dir) // it normally does not exist
	var err error
	for _, entry := range entries {
		if filepath.Ext(entry.Name()) == ".blocks" {
			err = errors.Join(err, os.Remove(filepath.Join(dir, entry.Name())))
		}
	}
	if err != nil {
		ix.log.Warn("cannot delete the cached blocks of the previous release", "dir", dir, "err", err)
	} else if len(entries) > 0 {
		_ = os.Remove(dir) // it fails if other files remain
	}
}
