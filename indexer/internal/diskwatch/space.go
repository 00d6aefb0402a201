package diskwatch

import (
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

// Space describes the store in bytes of data, without the reserve that a quota keeps for compactions. Those are comparable between
// indexers.
type Space struct {
	// Room is what the store can add before the indexer freezes, or -1 if there is no limit or no measurement.
	Room int64
	Used int64
}

// Capacity returns the room that the store would have if it were empty.
func (s Space) Capacity() int64 { return s.Room + s.Used }

// Space returns the last measurement. storeBytes is the size of the store's files.
func (w *Watch) Space(storeBytes int64, quota store.Quota) Space {
	s, r := Space{Room: -1, Used: storeBytes}, w.last.Load()
	ownOnly := w.IsOwnOnly()
	for i := 0; i < len(r.volumes) && r.limit >= 0; i++ {
		v := &r.volumes[i]
		room := int64(min(max(v.bytesUntilLimit(r.limit), 0), 1<<56))
		if v.quota {
			needed, reserved := quota.Usage()
			s.Used = needed - reserved // it includes the log, which needs a reserve too once it has been flushed
			room = max(quota.DataWithin(needed+room)-s.Used, 0)
		}
		if ownOnly { // the share is not for copies
			room = 0
		}
		if s.Room < 0 || room < s.Room {
			s.Room = room
		}
	}
	return s
}

// IsFull reports whether the indexer is frozen for lack of space.
func (w *Watch) IsFull() bool { return w.Frozen().bySpace() }

// IsAtQuota reports whether the quota has frozen the indexer, or will soon.
func (w *Watch) IsAtQuota() bool {
	if s := w.Frozen(); s.Frozen {
		return s.By == admin.FrozenByQuota
	}
	return w.last.Load().nearestBy == admin.FrozenByQuota
}
