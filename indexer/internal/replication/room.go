package replication

// Reports estimate the size that items have once the index has compacted their postings. Until then, they take about twice as
// much, but that concerns at most the newest uncompactedBytes of them. uncompactedFactor includes a margin for their rows.
const (
	uncompactedFactor = 2.25
	uncompactedBytes  = 256 << 20
)

const (
	// segmentsPerMachine is the number of complete segments that fill a machine. A segment is the unit in which content moves.
	segmentsPerMachine = 256
	// reservedSegments is the room that copies leave for the errors of estimates, and for new advertisements.
	reservedSegments = 8
	// minSegmentBytes keeps a small machine from having a segment for each advertisement.
	minSegmentBytes = 16 << 10
)

// itemsWithin returns the estimated size of the items that fit into some bytes on disk.
func itemsWithin(bytes int64) int64 {
	return int64(max(float64(bytes)/uncompactedFactor, float64(bytes)-(uncompactedFactor-1)*uncompactedBytes))
}

// Room returns the value of admin.NodeStatus.SegmentRoom.
func (m *Member) Room() int64 {
	space := m.cfg.Space()
	if space.Room < 0 {
		return -1
	}
	return itemsWithin(max(space.Room-space.Capacity()/segmentsPerMachine*reservedSegments, 0))
}

// segmentBytes returns the size at which a segment is sealed, or 0 for the store's default.
func (m *Member) segmentBytes() uint64 {
	space := m.cfg.Space()
	if space.Room < 0 {
		return 0
	}
	return uint64(max(itemsWithin(space.Capacity())/segmentsPerMachine, minSegmentBytes))
}
