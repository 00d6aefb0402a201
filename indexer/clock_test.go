package indexer

import (
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/clocktest"
	"github.com/signpost-index/signpost/store"
)

const year = 365 * day

// TestAHoldWrittenWhileTheClockWasAheadEnds after its length, and the indexer ingests again.
func TestAHoldWrittenWhileTheClockWasAheadEnds(t *testing.T) {
	t.Parallel()
	key, dir := newKey(t), t.TempDir()
	member := func(cfg *Config) { cfg.Key, cfg.DataDir, cfg.AssignedOnly = key, dir, true }
	n := startNode(t, member)
	if err := (local{n.ix}).Hold(t.Context(), 2*time.Second, "it is being restarted"); err != nil {
		t.Fatal(err)
	}
	n.stop()

	setHoldEnd(t, dir, time.Now().Add(year))

	n = startNode(t, member)
	if held := n.ix.disk.Frozen().Held; held > 2*time.Second {
		t.Fatalf("held for %v after the restart, want at most 2s", held)
	}
	n.eventually("the indexer is healthy", func() bool {
		resp, err := http.Get(n.find + "/health")
		if err != nil {
			t.Fatal(err)
		}
		resp.Body.Close()
		return resp.StatusCode == http.StatusOK && !n.ix.store.Frozen()
	})
}

// jump sets the wall clock forward by d. With restart, the book keeps only what is on disk.
func (w *world) jump(d time.Duration, restart bool) {
	w.t.Helper()
	w.clock = clocktest.Jump(w.t, w.clock, d)
	if !restart {
		return
	}
	w.book.well = time.Time{}
	if err := w.book.load(); err != nil {
		w.t.Fatal(err)
	}
}

// TestPollingContinuesAfterTheClockWasAhead: a publisher that has returned is visible again, and one
// that has died is removed on schedule.
func TestPollingContinuesAfterTheClockWasAhead(t *testing.T) {
	t.Parallel()
	for _, restart := range []bool{false, true} {
		w := openWorld(t, t.TempDir(), time.Now())
		returns, dies := w.publish(0), w.publish(1)
		w.publish(2)
		w.publish(3)
		w.dead[returns] = true
		w.pass(5 * time.Hour)
		if !w.book.isInactive(returns) {
			t.Fatalf("the silent publisher is not inactive: %+v", w.state(returns))
		}

		w.jump(-year, restart)
		w.dead[returns], w.dead[dies] = false, true
		w.pass(2 * time.Hour)
		if !w.book.isReachable(returns) {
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

// TestAJumpForwardIsNoSilence, whether the indexer runs during the jump or starts after it.
func TestAJumpForwardIsNoSilence(t *testing.T) {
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

// TestAnOutdatedReplicaDoesNotEndTheWaitAfterARestore, even if the restore seems to be in the future.
func TestAnOutdatedReplicaDoesNotEndTheWaitAfterARestore(t *testing.T) {
	t.Parallel()
	g := newGrowing(t)
	first, second := restoredNode(t, g, 3), restoredNode(t, g, 3)
	g.away()
	var cfg Config
	first(&cfg)
	ahead := time.Now().Add(year)
	if err := os.Chtimes(filepath.Join(cfg.DataDir, restoredFile), ahead, ahead); err != nil {
		t.Fatal(err)
	}
	n, other := startNode(t, first), startNode(t, second)
	meet(t, 1, n, other)
	n.eventually("the publisher is unreachable", func() bool { return n.ix.copier.away(g.info.ID) })
	n.ix.restored.catchUp(t.Context())
	if waiting := n.ix.restored.waiting.Load(); waiting == nil || !slices.Contains(*waiting, g.info.ID) {
		t.Fatal("the indexer does not wait for the publisher")
	}
	if _, done := n.ix.restored.replicated.Load(g.info.ID); done {
		t.Error("a replica that is as old as the snapshot counts as current")
	}
}

// TestAnIndexerReportsTheVersionOfItsPoolMap, so that an assigner whose clock is behind can replace the map.
func TestAnIndexerReportsTheVersionOfItsPoolMap(t *testing.T) {
	t.Parallel()
	n := startNode(t, pooled)
	ahead := uint64(time.Now().Add(year).UnixMilli())
	meet(t, ahead, n)
	meet(t, 1, n)
	if status, err := n.roleClient().Node(t.Context()); err != nil || status.PoolMapVersion != ahead {
		t.Errorf("version %d, error %v, want %d", status.PoolMapVersion, err, ahead)
	}
}
