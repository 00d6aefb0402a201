package admin

// Limit returns the disk usage, in percent, at which an indexer stops storing content. freezePercent is the indexer's
// NodeStatus.FreezePercent. byReserve is true if the free space falls to the reserve (MinFreeBytes) before the usage
// reaches freezePercent.
//
// Like Usage, the limit is relative to the space that the indexer can use, which excludes blocks that the file system
// keeps for root.
func (d Disk) Limit(freezePercent float64) (percent float64, byReserve bool) {
	if freezePercent < 0 {
		freezePercent = 100
	}
	size := float64(d.UsedBytes) + float64(d.FreeBytes)
	if d.MinFreeBytes == 0 || size == 0 {
		return freezePercent, false
	}
	atReserve := max(100*(size-float64(d.MinFreeBytes))/size, 0)
	return min(atReserve, freezePercent), atReserve < freezePercent
}

// Room returns the number of bytes that can be written to d until it reaches its Limit. It is negative beyond the
// limit.
func (d Disk) Room(freezePercent float64) float64 {
	room := float64(d.FreeBytes) - float64(d.MinFreeBytes)
	if freezePercent < 0 {
		return room
	}
	size := float64(d.UsedBytes) + float64(d.FreeBytes)
	return min(room, size*freezePercent/100-float64(d.UsedBytes))
}
