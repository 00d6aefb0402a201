// Package fullness derives from an indexer's status how full it is. Pages, commands and the planner all use the figures that the
// indexer compares with its limits, so they agree with each other and with its freeze.
package fullness

import "github.com/signpost-index/signpost/api/admin"

// Kinds of Volume, as admin.NodeStatus.UsageOf names them.
const (
	Disk  = "disk"
	Quota = "quota"
)

// Volume is a file system that an indexer writes to, or its quota.
type Volume struct {
	Kind    string
	Percent float64 // usage; it can exceed 100 for a quota
	Size    int64   // bytes to which Percent refers
	Room    int64   // bytes that can be written until the indexer freezes; never negative
	// IndexBytes is the part of the usage that the indexer causes.
	IndexBytes int64
}

// Tightest returns the volume that will freeze the indexer first, or that is furthest beyond its limit. It reports false if the status
// describes none.
func Tightest(s admin.NodeStatus) (tightest Volume, ok bool) {
	var leastRoom float64
	consider := func(v Volume, room float64) {
		if !ok || room < leastRoom {
			v.Room = bytes(room)
			tightest, leastRoom, ok = v, room, true
		}
	}
	for _, d := range s.Disks {
		size := float64(d.UsedBytes) + float64(d.FreeBytes)
		consider(Volume{Kind: Disk, Percent: d.Usage, Size: bytes(size), IndexBytes: s.StoredBytes}, d.Room(s.FreezePercent))
	}
	if s.QuotaBytes > 0 {
		limit := s.FreezePercent
		if limit < 0 {
			limit = 100
		}
		size, percent := float64(s.QuotaBytes), s.QuotaUsage
		quota := Volume{Kind: Quota, Percent: percent, Size: bytes(size), IndexBytes: bytes(size * percent / 100)}
		consider(quota, size*(limit-percent)/100)
	}
	return tightest, ok
}

// bytes converts a reported size to an integer that is neither negative nor close to overflowing.
func bytes(n float64) int64 { return int64(min(max(n, 0), 1<<56)) }
