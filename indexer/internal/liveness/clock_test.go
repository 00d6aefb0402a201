package liveness

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/testutil/clocktest"
	"github.com/signpost-index/signpost/store"
)

const year = 365 * day

// jump sets the wall clock forward by d. If restart is true, it also simulates a restart, so the Tracker keeps only what is on disk.
func (w *world) jump(d time.Duration, restart bool) {
	w.t.Helper()
	w.clock = clocktest.Jump(w.t, w.clock, d)
	if !restart {
		return
	}
	w.tracker.started = w.clock
	if err := w.tracker.load(); err != nil {
		w.t.Fatal(err)
	}
}

// TestPollingContinuesAfterTheClockWasAhead sets the clock back by a year. A publisher that has returned must become visible
// again, and one that has died must be removed on schedule.
func TestPollingContinuesAfterTheClockWasAhead(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		w := openWorld(t, t.TempDir(), time.Now())
		returns, dies := w.publish(0), w.publish(1)
		w.publish(2)
		w.publish(3)
		w.dead[returns] = true
		w.pass(5 * time.Hour)
		if !w.tracker.IsInactive(returns) {
			t.Fatalf("the silent publisher is not inactive: %+v", w.state(returns))
		}

		w.jump(-year, restart)
		w.dead[returns], w.dead[dies] = false, true
		w.pass(2 * time.Hour)
		if !w.tracker.IsReachable(returns) {
			t.Errorf("restart %v: the publisher that returned is not reachable: %+v", restart, w.state(returns))
		}
		if !w.found(1) {
			t.Errorf("restart %v: the dead publisher was removed early", restart)
		}
		w.pass(7 * time.Hour)
		if st := w.state(dies); st.Phase != store.PhaseRemoved {
			t.Errorf("restart %v: the dead publisher was not removed: %+v", restart, st)
		}
	}
}

// TestDowntimeIgnoresForwardClockJump checks that a forward jump of the clock does not count as a publisher's downtime, whether the
// indexer runs during the jump or starts after it.
func TestDowntimeIgnoresForwardClockJump(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		w := openWorld(t, t.TempDir(), time.Now())
		dead := w.publish(0)
		w.publish(1)
		w.dead[dead] = true
		w.pass(2 * time.Hour)
		w.jump(year, restart)
		w.pass(time.Hour)
		if st := w.state(dead); st.Phase != store.PhaseActive || st.Silent > 3*time.Hour || !w.found(0) {
			t.Errorf("restart %v: after 3 hours of silence: %+v", restart, st)
		}
	}
}
