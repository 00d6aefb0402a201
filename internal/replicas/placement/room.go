package placement

// Reports estimate the size that items have once the index has compacted their postings. Until then, they take about twice as
// much, but that concerns at most the newest uncompactedBytes of them. uncompactedFactor also covers their rows.
const (
	uncompactedFactor = 2.25
	uncompactedBytes  = 256 << 20
	// maxMargin limits the difference between the free space of a member and its Room.
	maxMargin = (uncompactedFactor - 1) * uncompactedBytes
)

// RoomWithin returns the estimated size of the items that fit into some bytes on disk.
func RoomWithin(bytes int64) int64 {
	return int64(max(float64(bytes)/uncompactedFactor, float64(bytes)-maxMargin))
}

// margin returns the free space that RoomWithin has left out of the member's Room.
func (m *Member) margin() uint64 {
	return uint64(min(float64(m.Room)*(uncompactedFactor-1), maxMargin))
}

// fitsSegment reports whether a member has room for a copy of the given size. An empty member may use a part of its margin, which is sized
// for many small segments. A huge advertisement that has filled one machine could otherwise never move to another of the same size.
func (pl *planner) fitsSegment(m *Member, bytes uint64) bool {
	if pl.isEmpty[m] {
		bytes -= min(m.margin()/4, bytes)
	}
	return m.accepts(bytes)
}

// fitsLog reports whether a member has room for a log of the given size. A log has no postings, so it may use half of the margin. The
// rest is for the publisher's new content. An empty member may use all of it, so that it can replace a machine of the same size.
func (pl *planner) fitsLog(m *Member, bytes uint64) bool {
	return m.accepts(bytes - min(pl.marginForLogs(m), bytes))
}

func (pl *planner) marginForLogs(m *Member) uint64 {
	if pl.isEmpty[m] {
		return m.margin()
	}
	return m.margin() / 2
}
