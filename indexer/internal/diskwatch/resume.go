package diskwatch

import (
	"errors"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// This file ends the freezes that need no operator. A freeze on request, or without a known cause, never ends automatically.
//
// A freeze for lack of space has two kinds of hysteresis. Every volume must have ample room, so the next freeze needs another tenth of a
// volume to be written. The room must also have lasted, so a disk whose usage swings quickly leaves the indexer frozen.
//
// There is no backoff, because an indexer whose content exceeds its disk must repeat the cycle as fast as publishers remove content. The
// cost of a cycle does not depend on the length of the chains: reprocessing starts at the newest advertisement, stores content as it finds
// it, and stops at the next freeze.

// ampleRoomFor is how long all volumes must have had ample room before a freeze for lack of space ends.
const ampleRoomFor = 15 * time.Second

// hasAmpleRoom reports whether v has so much room that the indexer would not warn that it is filling up.
func (v *volume) hasAmpleRoom(limit float64) bool {
	return v.known && v.bytesUntilLimit(limit) >= max(nearPart*v.size(), 1)
}

// trackRoom updates w.ampleSince after a measurement. The caller holds mu.
func (w *Watch) trackRoom() {
	ample := (w.store.Frozen() || w.share == shareInUse) && w.measurementErrors(false) == nil
	for _, v := range w.volumes {
		if w.share == shareInUse {
			v = v.keeping(shareOf(w.limit))
		}
		ample = ample && (v.mirror || v.hasAmpleRoom(w.limit))
	}
	switch {
	case !ample:
		w.ampleSince = time.Time{}
	case w.ampleSince.IsZero():
		w.ampleSince = time.Now()
	}
}

// blameQuota makes the quota the reason for a freeze by a full disk, if only the quota still lacks ample room. Health then suggests a
// larger quota instead of more disk space, and a restart with one ends the freeze. The caller holds mu.
func (w *Watch) blameQuota() error {
	if by := w.storedReason().by; by != admin.FrozenByPercent && by != admin.FrozenByFree {
		return nil
	}
	var why reason
	for _, v := range w.volumes {
		switch {
		case v.mirror || v.hasAmpleRoom(w.limit):
		case v.quota && v.known:
			why.by, why.description = v.describe(w.limit)
		default:
			return nil
		}
	}
	if why.by == "" {
		return nil
	}
	return w.replaceReason(why)
}

// freezeIsOver reports whether the cause of the freeze has ended. The caller holds mu.
func (w *Watch) freezeIsOver() bool {
	by := w.storedReason().by
	switch {
	case w.hold.remaining(time.Now()) > 0:
		return false
	case by == admin.FrozenByMaintenance, w.limitRaised:
		return true
	}
	return judge.IsOutOfSpace(by) && w.hasHadAmpleRoom()
}

// hasHadAmpleRoom reports whether the room has lasted long enough. The caller holds mu.
func (w *Watch) hasHadAmpleRoom() bool {
	return !w.ampleSince.IsZero() && time.Since(w.ampleSince) >= ampleRoomFor
}

// Resume ends a freeze that was temporary, and reports whether it did. A freeze is temporary if it was for a maintenance hold that has
// expired, for a quota that has been raised since, or for a lack of space that has ended.
func (w *Watch) Resume() (bool, error) {
	w.mu.Lock()
	due := w.freezeIsOver()
	w.mu.Unlock()
	if !due {
		return false, nil
	}
	w.measure()
	w.mu.Lock()
	defer w.unlock()
	w.trackRoom()
	if !w.freezeIsOver() {
		return false, nil
	}
	err := w.unfreeze()
	if why := w.freezeReason(); why.by == admin.FrozenByQuota || why.by != "" && w.share != noShare {
		// The restart is over, and the indexer now waits for room.
		err = errors.Join(err, w.replaceReason(why))
	}
	return err == nil, err
}
