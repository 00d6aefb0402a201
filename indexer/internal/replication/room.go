package replication

import (
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

const (
	// segmentsPerMachine is the number of complete segments that fill a machine. A segment is the unit in which content moves.
	segmentsPerMachine = 256
	// reservedSegments is the room that copies leave for the errors of estimates, and for new advertisements.
	reservedSegments = 8
	// minSegmentBytes keeps a small machine from having a segment for each advertisement.
	minSegmentBytes = 16 << 10
)

// Room returns the value of admin.NodeStatus.SegmentRoom.
func (m *Member) Room() int64 {
	space := m.cfg.Space()
	if space.Room < 0 {
		return -1
	}
	return placement.RoomWithin(max(space.Room-space.Capacity()/segmentsPerMachine*reservedSegments, 0))
}

// Bytes returns the value of admin.NodeStatus.SegmentBytes.
func (m *Member) Bytes() int64 {
	counts, _ := m.cfg.Store.Counts() // an unusable store has no content
	return int64(store.ItemBytes(counts.Records, counts.Postings))
}

// segmentBytes returns the size at which a segment is sealed, or 0 for the store's default.
func (m *Member) segmentBytes() uint64 {
	space := m.cfg.Space()
	if space.Room < 0 {
		return 0
	}
	return uint64(max(placement.RoomWithin(space.Capacity())/segmentsPerMachine, minSegmentBytes))
}
