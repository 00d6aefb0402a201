package diskwatch

import (
	"errors"
	"math"
)

// MirrorLimits returns the limits that keep a mirror from harming the indexer. spoolBytes is the space that remains
// until the indexer freezes. A spool that stays below it shrinks as the store grows, and so does not cause a freeze. full
// is not nil if the file system of Config.MirrorDir has reached its limit.
func (w *Watch) MirrorLimits() (spoolBytes int64, full error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	room := float64(math.MaxInt64 / 2)
	for _, v := range w.volumes {
		switch {
		case !v.known || v.quota:
		case !v.mirror:
			room = min(room, v.bytesUntilLimit(w.limit), float64(v.usage.Free)-float64(v.minFree))
		case v.bytesUntilLimit(w.limit) <= 0:
			_, why := v.describe(w.limit)
			full = errors.New(why)
		}
	}
	const forRemovals = 1 << 20 // a frozen indexer still applies removals and updates
	return max(int64(room), forRemovals), full
}
