package assigner

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

const allDone = "done: done done done"

// TestUpgradeResumesAfterAnyKill runs an upgrade many times. Each run kills and restarts the assigner, and the client that runs the restart
// commands, at a different tick. Every indexer must be restarted exactly once, and never two at the same time.
func TestUpgradeResumesAfterAnyKill(t *testing.T) {
	for kill := 0; kill < 70; kill += slowtest.Size(5, 1) {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			u := newUpgradeTest(t, dir)
			defer func() { u.Close() }()
			u.begin()
			for n := range 400 {
				if n == kill {
					u.launch()
					clear(u.ran)
				}
				u.tick(true)
				if u.states() == allDone {
					break
				}
			}
			if got := fmt.Sprint(u.states(), u.restarts(), u.most); got != allDone+"[1 1 1] 1" && got != allDone+" [1 1 1] 1" {
				t.Errorf("killed at tick %d: %s", kill, got)
			}
		})
	}
}

// TestUpgradeStopsAtAnyKindOfFailure checks that every kind of failure stops the upgrade before another indexer is restarted. The
// failed step can then be retried, or skipped with a reason.
func TestUpgradeStopsAtAnyKindOfFailure(t *testing.T) {
	const failed = "failed: done failed pending"
	for _, c := range []struct {
		what     string
		breaks   func(r *restartable)
		mends    func(r *restartable)
		says     string
		restarts string // expected number of restarts of each indexer, after the retry
	}{
		{"the command fails", func(r *restartable) { r.fails = true }, func(r *restartable) { r.fails = false }, "no such version", "[1 1 1]"},
		{"it does not restart", func(r *restartable) { r.stays = true }, func(r *restartable) { r.stays = false }, "not restarted within", "[1 1 1]"},
		{"it does not come back", func(r *restartable) { r.downFor = 3 * time.Minute },
			func(r *restartable) { r.upAt = time.Now().Add(-1) }, "not come back", "[1 1 1]"},
		{"it does not answer lookups", func(r *restartable) { r.sick = true }, func(r *restartable) { r.sick = false }, "503", "[1 1 1]"},
	} {
		for _, do := range []string{"retry", "skip"} {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				u := newUpgradeTest(t, dir)
				defer func() { u.Close() }()
				u.exec = true
				u.begin()
				u.until("running: done pending pending")
				bad := u.nodes[1]
				c.breaks(bad)
				u.unheld = true // do not fail the test if the indexer stays down after its maintenance hold has ended
				for range 200 {
					u.tick(true)
				}
				task, _ := u.controller.ActiveTask()
				if u.states() != failed || !strings.Contains(task.Steps[1].Text, c.says) {
					t.Fatalf("%s: %s, %q", c.what, u.states(), task.Steps[1].Text)
				}
				_, err := u.controller.Begin(task)
				if !errors.Is(err, admin.ErrRefused) {
					t.Errorf("%s: another upgrade: %v", c.what, err)
				}
				c.mends(bad)
				u.tick(false)
				clear(u.ran)
				if do == "skip" {
					if _, err := u.controller.ChangeTask(task.ID, control.TaskChange{Do: "skip", Reason: " "}); !errors.Is(err, admin.ErrBadRequest) {
						t.Errorf("skipped for no reason: %v", err)
					}
					u.change(control.TaskChange{Do: "skip", Reason: "it is broken"})
					u.until("done: done skipped done")
					return
				}
				u.change(control.TaskChange{Do: "retry"})
				u.until(allDone)
				if got := fmt.Sprint(u.restarts()); got != c.restarts {
					t.Errorf("%s: restarts %s, want %s", c.what, got, c.restarts)
				}
			})
		}
	}
}

// TestUpgradeWaitsUntilRestartIsSafe checks that no indexer is restarted while another indexer is down, while another replica of its
// content is behind, or while the upgrade is paused.
func TestUpgradeWaitsUntilRestartIsSafe(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradeTest(t, dir)
		defer func() { u.Close() }()
		u.begin()
		other := u.nodes[2]
		// An indexer that is down must block the upgrade even if it is in a maintenance hold.
		other.frozen, other.heldUntil, other.mode = true, time.Now().Add(time.Hour), isDown
		for range 100 {
			u.tick(true)
		}
		if task, _ := u.controller.ActiveTask(); u.states() != "running: pending pending pending" || !strings.Contains(task.Steps[0].Text, "unavailable indexer") {
			t.Errorf("while another is down: %s, %q", u.states(), task.Steps[0].Text)
		}
		other.set(func() { other.mode, other.frozen = up, false })
		other.heldUntil = time.Time{}
		p, first := realID(t, 12), u.nodes[0] // indexers 0 and 2 have this publisher
		first.set(func() { first.roles[p].Height, first.roles[p].Mark, first.version = 100, "ad 100", first.version+1 })
		for range 30 {
			u.tick(true)
		}
		if u.states() != "running: pending pending pending" || u.restarts()[0] != 0 {
			t.Errorf("while another is behind: %s, %v", u.states(), u.restarts())
		}
		other.set(func() { other.roles[p].Height, other.version = 100, other.version+1 })
		u.wait("running: ready pending pending")
		u.change(control.TaskChange{Do: "pause"})
		for range 60 {
			u.tick(true)
		}
		if u.states() != "paused: pending pending pending" || u.restarts()[0] != 0 {
			t.Errorf("paused: %s, %v", u.states(), u.restarts())
		}
		u.change(control.TaskChange{Do: "resume"})
		u.until(allDone)
	})
}

// TestUpgradeReportsHeldIndexerToFrontends checks the coverage report for an indexer that goes down during a maintenance hold. The
// report must list the indexer's publishers as of the last successful poll, and give the duration of the hold measured from that poll.
func TestUpgradeReportsHeldIndexerToFrontends(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradeTest(t, dir)
		defer func() { u.Close() }()
		u.tick(false)
		bad := u.nodes[0]
		if err := bad.Hold(t.Context(), 30*time.Second, ""); err != nil {
			t.Fatal(err)
		}
		u.tick(false)
		looked := time.Now().Add(-time.Second)
		bad.set(func() { bad.mode = isDown })
		for range 10 {
			u.tick(false)
		}
		m := u.coverage(time.Now()).Members[0]
		if m.State != pool.StateDown || !m.Frozen || m.HeldSeconds != 30 || !m.AsOf.Equal(looked) || len(m.Publishers) != 2 {
			t.Errorf("%+v; want held for 30 s from %v", m, looked)
		}
	})
}

// TestUpgradeKeepsPublishersOfHeldIndexer checks that an indexer that is down keeps its publishers until its maintenance hold ends, even
// after the grace period. Frontends still rely on the indexer's last report, and a new owner could have less content if the publisher has
// restarted its chain.
func TestUpgradeKeepsPublishersOfHeldIndexer(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradeTest(t, dir)
		defer func() { u.Close() }()
		u.tick(false)
		bad := u.nodes[0]
		if err := bad.Hold(t.Context(), 2*DefaultGrace, ""); err != nil {
			t.Fatal(err)
		}
		u.tick(false)
		until := bad.heldUntil
		bad.set(func() { bad.mode = isDown })
		for time.Now().Before(until.Add(-time.Second)) {
			u.tick(false) // fails the test if any publisher would move
		}
		u.unheld = true
		for range 3 {
			u.tick(false)
		}
		if steps := plan.Decide(u.pool.Planner.Peek(time.Now())).Steps; len(steps) == 0 {
			t.Error("no publisher moves after the hold")
		}
	})
}

// TestUpgradeLeavesRestartsToOrchestrator checks that the upgrade step for an indexer stays in the state "ready" until an external
// orchestrator restarts the indexer.
func TestUpgradeLeavesRestartsToOrchestrator(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradeTest(t, dir)
		defer func() { u.Close() }()
		u.begin()
		for n, before := range []string{"running: ready pending pending", "running: done ready pending", "running: done done ready"} {
			u.wait(before)
			for range 50 {
				u.tick(false)
			}
			u.wait(before)
			_ = u.nodes[n].restart()
		}
		u.wait(allDone)
	})
}

// TestUpgradeStopsWhenCommandIsGone checks that an upgrade fails if the client that restarts the indexers has been killed.
func TestUpgradeStopsWhenCommandIsGone(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradeTest(t, dir)
		defer func() { u.Close() }()
		u.exec = true
		u.begin()
		u.wait("running: ready pending pending")
		u.wait("failed: failed pending pending")
	})
}
