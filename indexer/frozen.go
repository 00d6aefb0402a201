package indexer

import (
	"cmp"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/durable"
	"github.com/signpost-index/signpost/internal/wait"
)

// The store persists the frozen state. This file changes that state, because of a full disk (disk.go), an operator's
// request or a restart (restarting.go). It also derives the description that all APIs and health conditions share.

// latch is the part of the store that diskWatch needs. It holds the frozen state.
type latch interface {
	Frozen() bool
	FrozenSince() (at time.Time, why string)
	FreezeFor(at time.Time, why string) error
	Unfreeze() error
	DiskUsage() int64
}

// frozenState describes why and since when the indexer is frozen. It is zero if the indexer is not frozen.
type frozenState struct {
	Frozen bool
	Since  time.Time
	Reason string         // as the store keeps it: By, a colon and the original Why
	By     admin.FrozenBy // empty if an old release froze the indexer, as is Why
	Why    string
	Held   time.Duration // remaining time in which the indexer cannot be unfrozen
}

func (d *diskWatch) frozen() (s frozenState) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.latch.Frozen() {
		return s
	}
	s = frozenState{Frozen: true, Held: d.hold.left(time.Now())}
	s.Since, s.Reason = d.latch.FrozenSince()
	if by, text, ok := strings.Cut(s.Reason, ": "); ok {
		s.By, s.Why = admin.FrozenBy(by), text
	}
	if s.By == admin.FrozenByPercent || s.By == admin.FrozenByFree || s.By == admin.FrozenByQuota {
		s.Why = cmp.Or(d.last.Load().frozenWhy(), s.Why) // the stored figures are those of the moment it froze
	}
	return s
}

// freeze freezes the indexer, unless it is already frozen. The caller holds mu.
func (d *diskWatch) freeze(why string) error {
	if d.latch.Frozen() {
		return nil
	}
	if err := d.latch.FreezeFor(time.Now(), why); err != nil {
		return err
	}
	d.log.Warn("frozen: no new content is stored; removals and lookups continue", "why", why)
	return nil
}

// freezeOnRequest freezes the indexer for an operator or the assigner, unless it is already frozen.
func (d *diskWatch) freezeOnRequest() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.freeze(string(admin.FrozenByRequest) + ": an operator asked for it")
}

// unfreeze unfreezes the indexer, unless it is held, a volume cannot be measured, or it would freeze again immediately.
func (d *diskWatch) unfreeze() error {
	d.measure()
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.latch.Frozen() {
		return nil
	}
	if left := d.hold.left(time.Now()); left > 0 {
		return fmt.Errorf(
			"%w for another %v, as promised to frontends (%s): try again then", admin.ErrHeld, left.Round(time.Second), d.hold.Reason)
	}
	if err := d.unmeasured(); err != nil {
		return fmt.Errorf("%w: the indexer stays frozen because its free disk space is unknown: %w", admin.ErrUnavailable, err)
	}
	if why := d.full(); why != "" {
		_, text, _ := strings.Cut(why, ": ")
		return fmt.Errorf("%w: %s: the indexer would freeze again immediately; free disk space (signpost store compact, "+
			"store remove-provider, a larger disk), or raise its limit", admin.ErrDiskFull, text)
	}
	if err := d.latch.Unfreeze(); err != nil {
		return err
	}
	d.log.Warn("unfrozen on request: ingesting new content again")
	return nil
}

// holdFile, in the data directory, stores the hold. Frontends rely on a hold even while the indexer is down, so the
// indexer refuses to start if the file is unreadable.
const holdFile = "hold.json"

// hold is a promise to stay frozen until a time. The zero value promises nothing.
type hold struct {
	Until  time.Time
	Length time.Duration // as requested; 0 in the files of earlier releases
	Reason string

	path string
}

// readHold reads the hold of an earlier process, and puts its end on the monotonic clock. If more than its
// length seems to be left, the clock was set back: the hold then ends one length from now.
func readHold(path string, log *slog.Logger) (hold, error) {
	h := hold{path: path}
	if err := durable.ReadJSON(path, &h); err != nil {
		return h, fmt.Errorf(
			"read the end time of the indexer's maintenance hold: %w; if there was no hold within the last hour, delete the file", err)
	}
	if h.Length <= 0 || h.Length > admin.MaxHold {
		h.Length = admin.MaxHold
	}
	now := time.Now()
	if h.left(now) <= h.Length {
		h.Until = wait.Rebase(h.Until, now)
		return h, nil
	}
	log.Warn("the clock was set back since the indexer was held, so the hold is shortened", "stored", h.Until, "left", h.Length)
	h.Until = now.Add(h.Length)
	if err := durable.ReplaceJSON(path, h); err != nil {
		log.Warn("the shortened hold is not saved, so the next start repeats it", "err", err)
	}
	return h, nil
}

func (d *diskWatch) heldUntil() time.Time {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.hold.Until
}

// left returns the time until the hold ends, or 0 if it has ended.
func (h hold) left(now time.Time) time.Duration {
	return max(h.Until.Sub(now), 0)
}

// holdFor freezes the indexer if necessary, and promises that it stays frozen for length. It never shortens an existing
// hold. Both changes are durable when it returns nil.
func (d *diskWatch) holdFor(length time.Duration, reason string) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.freeze(string(admin.FrozenByMaintenance) + ": " + reason); err != nil {
		return err
	}
	h := hold{Until: time.Now().Add(length), Length: length, Reason: reason, path: d.hold.path}
	if !h.Until.After(d.hold.Until) {
		return nil
	}
	if err := durable.ReplaceJSON(h.path, h); err != nil {
		return fmt.Errorf("%w: the indexer is frozen, but its maintenance hold could not be saved: %w", admin.ErrUnavailable, err)
	}
	d.hold = h
	d.log.Info("maintenance hold started: the indexer stays frozen until it ends", "for", length, "reason", reason)
	return nil
}
