package diskwatch

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/durable"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// holdFile, in the data directory, stores the maintenance hold: the indexer's promise to stay frozen until a given
// time. Frontends rely on that promise even while the indexer is down, so an unreadable file is not ignored; see
// assumedHold.
const holdFile = "hold.json"

// hold is a maintenance hold: the indexer's promise to stay frozen until a given time. The zero value means no hold.
type hold struct {
	Until  time.Time
	Length time.Duration // requested duration; 0 in files written by earlier releases
	Reason string

	path string
}

// readHold reads the maintenance hold that an earlier process stored, and converts its end time to the monotonic clock.
// If the remaining time exceeds the hold's full length, the wall clock was set back. The remaining time is then reduced
// to the full length.
func readHold(path string, log *slog.Logger) (hold, error) {
	h := hold{path: path}
	if err := durable.ReadJSON(path, &h); err != nil {
		return h, err
	}
	if h.Length <= 0 || h.Length > admin.MaxHold {
		h.Length = admin.MaxHold
	}
	now := time.Now()
	if h.remaining(now) <= h.Length {
		h.Until = wait.Rebase(h.Until, now)
		return h, nil
	}
	log.Warn("the clock was set back during a maintenance freeze; "+
		"moving the end of the freeze earlier", "stored", h.Until, "left", h.Length)
	h.Until = now.Add(h.Length)
	if err := durable.ReplaceJSON(path, h); err != nil {
		log.Warn("cannot save the new end of the maintenance freeze; the next start will repeat the freeze", "err", err)
	}
	return h, nil
}

// assumedHold replaces a hold whose file is unreadable. It lasts as long as the promise can have, given why the store is frozen.
func (w *Watch) assumedHold(path string, restartHold time.Duration) hold {
	h := hold{path: path, Length: admin.MaxHold}
	if !w.store.Frozen() {
		return h
	}
	if w.storedReason().restart && restartHold > 0 {
		h.Length = restartHold
	}
	h.Until = time.Now().Add(h.Length)
	return h
}

// HeldUntil returns the end time of the last maintenance hold, which may be in the past. It returns the zero time if
// there never was a hold.
func (w *Watch) HeldUntil() time.Time {
	return w.lastDecision().hold.Until
}

// remaining returns the time until the maintenance hold ends, or 0 if it has ended.
func (h hold) remaining(now time.Time) time.Duration {
	return max(h.Until.Sub(now), 0)
}

// HoldFor starts a maintenance hold: it freezes the indexer if necessary, and promises that the indexer stays frozen
// for the given duration. It never shortens an existing hold. The freeze and the hold are durable when HoldFor returns
// nil.
func (w *Watch) HoldFor(length time.Duration, purpose string) error {
	w.mu.Lock()
	defer w.unlock()
	if err := w.freeze(reason{by: admin.FrozenByMaintenance, description: purpose}); err != nil {
		return err
	}
	h := hold{Until: time.Now().Add(length), Length: length, Reason: purpose, path: w.hold.path}
	if !h.Until.After(w.hold.Until) {
		return nil
	}
	if err := durable.ReplaceJSON(h.path, h); err != nil {
		return fmt.Errorf("%w: the indexer is frozen, but the end time of the maintenance freeze could not "+
			"be saved: %w", admin.ErrUnavailable, err)
	}
	w.hold = h
	w.log.Info("maintenance freeze started: the indexer cannot be unfrozen before the end time", "for", length, "reason", purpose)
	return nil
}
