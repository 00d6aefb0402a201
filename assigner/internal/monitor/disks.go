package monitor

import (
	"cmp"
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// tightestDisk returns the indexer's disk with the least room. It reports false if the indexer lists no disks.
func tightestDisk(n admin.NodeStatus) (admin.Disk, bool) {
	if len(n.Disks) == 0 {
		return admin.Disk{}, false
	}
	byRoom := func(a, b admin.Disk) int { return cmp.Compare(a.Room(n.FreezePercent), b.Room(n.FreezePercent)) }
	return slices.MinFunc(n.Disks, byRoom), true
}

// frozenBySpace reports whether the indexer froze because a disk or its storage quota was full.
func frozenBySpace(f *pool.Facts) bool {
	return f.IsFrozenForFollowed() && judge.IsOutOfSpace(f.Node.FrozenBy)
}

// isFull reports whether a responding indexer is out of space. An indexer that froze at its limit is still considered
// full while it remains close to that limit, because compaction usually frees a little space after a freeze.
func isFull(m pool.Seen) bool {
	if !m.Up {
		return false
	}
	room := m.Facts.Room()
	return room == 0 || m.Facts.Node.OwnOnly || frozenBySpace(m.Facts) && (room < 0 || m.Facts.Node.NearFreeze)
}

// boundedBytes converts a size that an indexer reported to int64, and clamps it to prevent overflow.
func boundedBytes(n uint64) int64 { return int64(min(n, 1<<62)) }
