package diskwatch

import (
	"cmp"
	"fmt"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// State describes why and since when the indexer is frozen. It is zero if the indexer is not frozen.
type State struct {
	Frozen bool
	Since  time.Time
	Reason string         // as stored: the cause, a colon and the original description
	By     admin.FrozenBy // empty, like Why, if an old release froze the indexer
	Why    string
	Held   time.Duration // time left in the maintenance hold, which prevents unfreezing
}

func (s State) bySpace() bool { return judge.IsOutOfSpace(s.By) }

// decision is the state between two changes. It is immutable.
type decision struct {
	frozen bool
	since  time.Time
	reason string
	hold   hold

	ownRoom, ownOnly bool      // see HasOwnRoom and IsOwnOnly
	fullSince        time.Time // see Watch.fullSince
}

// recordDecision updates w.decided. The caller holds mu.
func (w *Watch) recordDecision() {
	d := &decision{frozen: w.store.Frozen(), hold: w.hold, ownRoom: w.hasOwnRoom(), ownOnly: w.share == shareInUse, fullSince: w.fullSince}
	d.since, d.reason = w.store.FrozenSince()
	w.decided.Store(d)
}

// unlock releases mu after a possible change of the frozen state.
func (w *Watch) unlock() {
	w.recordDecision()
	w.mu.Unlock()
}

// lastDecision does not wait for a change that is being written, because a slow disk must not block health checks and reports.
func (w *Watch) lastDecision() *decision {
	if w.mu.TryLock() {
		w.unlock()
	}
	return w.decided.Load()
}

// Frozen returns the frozen state.
func (w *Watch) Frozen() State { return w.stateOf(w.lastDecision()) }

func (w *Watch) stateOf(d *decision) (s State) {
	if !d.frozen {
		return s
	}
	s = State{Frozen: true, Since: d.since, Reason: d.reason, Held: d.hold.remaining(time.Now())}
	stored := parseReason(s.Reason)
	s.By, s.Why = stored.by, stored.description
	if s.bySpace() { // prefer the current limit and disk figures to those stored at the freeze
		r := w.last.Load()
		s.By, s.Why = cmp.Or(r.reachedLimit(), s.By), cmp.Or(r.frozenWhy(), s.Why)
	}
	return s
}

// freeze freezes the indexer, unless it is already frozen. The caller holds mu.
// If only the quota keeps it frozen after its disk was full, the quota becomes the reason, so that a larger one ends the freeze.
func (w *Watch) freeze(why reason) error {
	by := w.storedReason().by
	if (by == admin.FrozenByPercent || by == admin.FrozenByFree) && why.by == admin.FrozenByQuota {
		return w.replaceReason(why)
	}
	if w.store.Frozen() {
		return nil
	}
	if err := w.store.FreezeFor(time.Now(), why.String()); err != nil {
		return err
	}
	w.log.Warn("frozen: no new content is stored; removals and lookups continue", "why", why.String())
	return nil
}

// replaceReason stores another reason for the current freeze. The caller holds mu.
func (w *Watch) replaceReason(why reason) error {
	w.limitRaised = false
	return w.inventory.SetFreezeReason(why.String())
}

// Freeze freezes the indexer for an operator or the assigner. It replaces the reason for an earlier freeze, so that only
// Unfreeze can end it.
func (w *Watch) Freeze() error {
	w.mu.Lock()
	defer w.unlock()
	why := reason{by: admin.FrozenByRequest, description: "an operator requested the freeze"}
	if w.store.Frozen() && w.storedReason().by != admin.FrozenByRequest {
		return w.replaceReason(why)
	}
	return w.freeze(why)
}

// Unfreeze unfreezes the indexer. It fails during a maintenance hold, if the usage of a volume cannot be measured, or
// if the indexer would freeze again immediately. It also ends the use of the share for own content.
func (w *Watch) Unfreeze() error {
	w.measure()
	w.mu.Lock()
	defer w.unlock()
	if w.share == shareInUse {
		return w.resumeFollowing()
	}
	return w.unfreeze()
}

// unfreeze implements Unfreeze. The caller holds mu.
func (w *Watch) unfreeze() error {
	if !w.store.Frozen() {
		return nil
	}
	if left := w.hold.remaining(time.Now()); left > 0 {
		return fmt.Errorf(
			"%w for another %v, as promised to frontends (%s): try again then", admin.ErrHeld, left.Round(time.Second), w.hold.Reason)
	}
	if err := w.measurementErrors(false); err != nil {
		return fmt.Errorf("%w: the indexer stays frozen because its free disk space is unknown: %w", admin.ErrUnavailable, err)
	}
	if err := w.checkRoom(); err != nil {
		return err
	}
	if w.unfreezing != nil && w.storedReason().by != admin.FrozenByMaintenance {
		w.unfreezing()
	}
	if err := w.store.Unfreeze(); err != nil {
		return err
	}
	w.limitRaised, w.ampleSince = false, time.Time{}
	w.log.Warn("unfrozen: ingesting new content again")
	return nil
}

// checkRoom returns an error with a remedy if a volume is full. The caller holds mu.
func (w *Watch) checkRoom() error {
	why := w.freezeReason()
	if why.by == "" {
		return nil
	}
	remedy := advice.Plain(advice.MakeRoom(string(why.by)))
	if !w.IsFilledByLedger() {
		remedy = advice.Textf("%s; to reclaim the space of removed content, run %s", remedy, advice.StoreCompact.With())
	}
	return advice.Errorf("%w: %s: the indexer would freeze again immediately; %s", admin.ErrDiskFull, why.description, remedy)
}
