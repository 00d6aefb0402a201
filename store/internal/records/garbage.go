package records

import (
	"cmp"
	"time"

	"github.com/signpost-index/signpost/store/internal/state"
)

// This file decides when a reclaim pass is due. The cost of a pass is proportional to the size of the store, so a pass waits until
// garbage makes up a fixed share of that size. Garbage consists of the postings and the rows of removed records.

const (
	// reclaimShare is the share of garbage at which a pass is due. It trades space for write amplification: garbage is limited to this
	// fraction, and the store is rewritten 1/reclaimShare times for each complete turnover of its content.
	reclaimShare = 0.2
	// droppedReclaimShare is the share after a drop. The pool drops segments to make room, and that is too rare to cause many passes.
	droppedReclaimShare = 0.1
	// fullReclaimShare is the share in a store that has reached its quota. Garbage should not cause a freeze, and a frozen store must
	// free space before the log entries of further ads have used up the rest of the quota.
	fullReclaimShare = 1.0 / 32

	// These are the estimated sizes on disk. The rows of a record take between 50 and 130 bytes, depending on its context ID. Assuming
	// large rows for removed records and small ones for the others keeps the actual share of garbage below the estimate.
	postingBytes       = 9
	removedRecordBytes = 128
	liveRecordBytes    = 64

	// minReclaim is the number of removed postings, about 2.5 MB, whose space justifies an immediate pass. Under a small quota, less
	// is enough. For still less garbage, down to minGarbageBytes, a pass runs at most once per smallPassEvery.
	minReclaim      = 1 << 18
	minGarbageBytes = 8 << 10
	smallPassEvery  = 10 * time.Second
	// A pass also rewrites the newest part of the logs. A small pass must therefore free 1/smallPassDivisor of the size of all rows,
	// or wait for tinyPassEvery.
	smallPassDivisor = 64
	tinyPassEvery    = 5 * time.Minute
)

// storeUsage is the input of the decision whether a pass is due.
type storeUsage struct {
	garbageBytes uint64 // what a pass would free
	neededBytes  uint64 // live postings and records
	rowsBytes    uint64 // all rows, including the logs
	minBytes     uint64 // the garbage that justifies an immediate pass
	headroom     float64
	hasDropped   bool
	sincePass    time.Duration
}

// isReclaimDue reports whether the garbage is worth a pass.
func (u storeUsage) isReclaimDue() bool {
	least := u.minBytes
	if u.sincePass >= tinyPassEvery {
		least = min(least, minGarbageBytes)
	} else if u.sincePass >= smallPassEvery {
		least = min(least, max(minGarbageBytes, u.rowsBytes/smallPassDivisor))
	}
	share := min(max(u.headroom, fullReclaimShare), reclaimShare)
	if u.hasDropped {
		share = min(share, droppedReclaimShare)
	}
	return u.garbageBytes >= least && float64(u.garbageBytes) >= share*float64(u.garbageBytes+u.neededBytes)
}

// estimateUsage estimates the garbage without reading any row.
func estimateUsage(s *state.State, g *state.Garbage) storeUsage {
	counts := s.CurrentCounts()
	u := storeUsage{
		garbageBytes: counts.Garbage*postingBytes + uint64(g.Listed.Load())*removedRecordBytes,
		neededBytes:  counts.Postings*postingBytes + counts.Records*liveRecordBytes,
		minBytes:     min(cmp.Or(s.Config.MinReclaim, minReclaim)*postingBytes, uint64(s.Quota.StepBytes())),
		headroom:     s.Quota.Headroom(),
		hasDropped:   g.HasDropped.Load(),
		sincePass:    time.Since(g.LastPass),
	}
	if u.garbageBytes >= minGarbageBytes { // measuring is too expensive for every idle store, and has no effect below that size
		u.rowsBytes = uint64(s.RowsBytes())
	}
	return u
}
