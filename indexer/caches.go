package indexer

import "path/filepath"

// cacheDirs returns the directories that limitCaches limits.
func (ix *Indexer) cacheDirs() (dirs []string) {
	if ix.recent != nil {
		dirs = append(dirs, filepath.Join(ix.cfg.DataDir, recentDir))
	}
	if ix.mirror != nil {
		dirs = append(dirs, filepath.Join(ix.cfg.DataDir, mirrorSpoolDir))
	}
	return dirs
}

// limitCaches shrinks the recent blocks and the mirror's spool as the disk or the quota fills, so that they do not freeze the indexer.
func (ix *Indexer) limitCaches() {
	untilFrozen, mirrorFull := ix.disk.MirrorLimits()
	ofQuota := ix.disk.CacheLimit()
	if ix.recent != nil {
		ix.recent.SetLimit(min(untilFrozen/8, ofQuota))
	}
	if ix.mirror != nil {
		ix.mirror.Limit(min(untilFrozen, ofQuota), mirrorFull)
	}
}
