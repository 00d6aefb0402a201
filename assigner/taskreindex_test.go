package assigner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
)

// reindexing holds the state with which a fake indexer (see the type restartable) simulates a reindex.
type reindexing struct {
	takes   time.Duration // duration of a reindex
	until   time.Time
	asked   int
	refuses error
	passes  int // number of publishers that the indexer skips when the reindex starts
	closed  int // number of publishers that the indexer stops owning during the reindex, and therefore skips
	lost    float64
	whole   int  // number of successful MarkWhole calls
	silent  bool // the indexer does not report its progress
	during  func()
}

func (r *restartable) Reindex(ctx context.Context) (done admin.Reindexed, err error) {
	if err := r.lock(ctx, true); err != nil {
		return done, err
	}
	defer r.mu.Unlock()
	if r.refuses != nil {
		return done, r.refuses
	}
	r.reindexing.asked++
	r.until = time.Now().Add(r.takes)
	return admin.Reindexed{Publishers: 2, PassedOver: r.passes}, nil
}

func (r *restartable) MarkWhole(_ context.Context, force bool) error {
	if !force {
		return admin.ErrBusy
	}
	r.whole++
	r.set(func() { r.lost = 0 })
	return nil
}

// tell adds the progress of the reindex to the status n.
func (r *restartable) tell(n *admin.NodeStatus) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n.LostShare = r.lost
	if left := 0; !r.reindexing.silent {
		if time.Now().Before(r.until) {
			left = 2
		}
		left += r.closed
		n.Reindexing, n.ReindexPassedOver = &left, r.closed
	}
}

// newReindexTest returns an upgradeTest whose indexers take five seconds for a reindex.
func newReindexTest(t *testing.T, dir string) *upgradeTest {
	u := newUpgradeTest(t, dir)
	u.unheld = true // do not fail the test if an indexer is down without a maintenance hold
	for _, r := range u.nodes {
		r.takes = 5 * time.Second
	}
	return u
}

func (u *upgradeTest) beginReindex(set control.ReindexSettings, only ...peer.ID) {
	u.t.Helper()
	u.tick(false)
	if set.BackWithin == 0 {
		set.BackWithin = time.Minute
	}
	t, err := u.controller.NewTask(control.Task{Kind: control.TaskReindex, Reindex: &set}, only)
	if err == nil {
		_, err = u.controller.Begin(t)
	}
	if err != nil {
		u.t.Fatal(err)
	}
}

func (u *upgradeTest) all() (ids []peer.ID) {
	for _, r := range u.nodes {
		ids = append(ids, r.id)
	}
	return ids
}

// asked returns the number of reindex requests that each indexer has received, and the number of indexers that are still reindexing.
func (u *upgradeTest) asked() (n []int, busy int) {
	for _, r := range u.nodes {
		n = append(n, r.reindexing.asked)
		if time.Now().Before(r.until) {
			busy++
		}
	}
	return n, busy
}

func (u *upgradeTest) change(do control.TaskChange) {
	u.t.Helper()
	all := u.controller.Requested()
	if _, err := u.controller.ChangeTask(all[len(all)-1].ID, do); err != nil {
		u.t.Fatal(err)
	}
}

func (u *upgradeTest) text(n int) string {
	all := u.controller.Requested()
	return all[len(all)-1].Steps[n].Text
}

// TestReindexIsSequentialAcrossKills runs a reindex many times, and kills and restarts the assigner at a different tick in each run. Every
// indexer must be reindexed exactly once, and never two at the same time.
func TestReindexIsSequentialAcrossKills(t *testing.T) {
	for kill := range 30 {
		dir := t.TempDir()
		synctest.Test(t, func(t *testing.T) {
			u := newReindexTest(t, dir)
			defer func() { u.Close() }()
			u.beginReindex(control.ReindexSettings{}, u.all()...)
			for n := range 100 {
				if n == kill {
					u.launch()
				}
				u.tick(false)
				if _, busy := u.asked(); busy > 1 {
					t.Errorf("killed at tick %d: %d at once", kill, busy)
				}
				if u.states() == allDone {
					break
				}
			}
			if asked, busy := u.asked(); u.states() != allDone || busy > 0 || fmt.Sprint(asked) != "[1 1 1]" {
				t.Errorf("killed at tick %d: %s, asked %v, %d under way", kill, u.states(), asked, busy)
			}
		})
	}
}

// TestReindexRepeatsUnrecordedRequest covers an assigner that is killed after it has sent the reindex request, but before it has stored
// that fact. After the restart, the assigner must send the request again and finish the task.
func TestReindexRepeatsUnrecordedRequest(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newReindexTest(t, dir)
		defer func() { u.Close() }()
		u.beginReindex(control.ReindexSettings{}, u.nodes[0].id)
		if _, err := u.nodes[0].Reindex(t.Context()); err != nil {
			t.Fatal(err)
		}
		u.launch()
		u.wait("done: done")
		if asked, busy := u.asked(); asked[0] != 2 || busy > 0 {
			t.Errorf("asked %v, %d under way", asked, busy)
		}
	})
}

// TestReindexStopsAtFirstFailure checks that every kind of failure stops the task, after which the step can be retried or skipped
// with a reason.
func TestReindexStopsAtFirstFailure(t *testing.T) {
	for _, c := range []struct {
		what          string
		breaks, mends func(r *restartable)
		says          string
	}{
		{"it refuses", func(r *restartable) { r.refuses = admin.ErrNotAllowed }, func(r *restartable) { r.refuses = nil }, "refused"},
		{"it cannot be asked", func(r *restartable) { r.mode = hungSteps }, func(r *restartable) { r.mode = up }, "refused"},
		{"it does not answer", func(r *restartable) { r.mode = isDown }, func(r *restartable) { r.mode = up }, "not responded for 1m"},
		{"it reports no progress", func(r *restartable) { r.reindexing.silent = true }, func(r *restartable) { r.reindexing.silent = false }, "not a Signpost indexer"},
		{"it goes down meanwhile", func(r *restartable) { r.during = func() { r.mode = isDown } },
			func(r *restartable) { r.mode = up }, "not responded for 1m"},
		{"more is lost", func(r *restartable) { r.lost, r.during = 0.1, func() { r.lost = 0.2 } }, func(*restartable) {}, "lost more postings"},
	} {
		for _, do := range []string{"retry", "skip"} {
			dir := t.TempDir()
			synctest.Test(t, func(t *testing.T) {
				u := newReindexTest(t, dir)
				defer func() { u.Close() }()
				u.beginReindex(control.ReindexSettings{}, u.all()...)
				u.wait("running: done pending pending")
				bad := u.nodes[1]
				bad.set(func() { c.breaks(bad) })
				if bad.during != nil {
					u.wait("running: done running pending")
					bad.set(bad.during)
				}
				u.wait("failed: done failed pending")
				if !strings.Contains(u.text(1), c.says) {
					t.Errorf("%s: it says %q", c.what, u.text(1))
				}
				for range 30 {
					u.tick(false)
				}
				if asked, _ := u.asked(); asked[2] != 0 || u.states() != "failed: done failed pending" {
					t.Errorf("%s: %s, asked %v", c.what, u.states(), asked)
				}
				bad.set(func() { c.mends(bad) })
				u.tick(false)
				if do == "retry" {
					u.change(control.TaskChange{Do: "retry"})
					u.wait(allDone)
					return
				}
				if _, err := u.controller.ChangeTask("reindex-1", control.TaskChange{Do: "skip", Reason: " "}); !errors.Is(err, admin.ErrBadRequest) {
					t.Errorf("%s: skipped for no reason: %v", c.what, err)
				}
				u.change(control.TaskChange{Do: "skip", Reason: "it is broken"})
				u.wait("done: done skipped done")
			})
		}
	}
}

// TestReindexDoesNotTimeOutBeforeFirstPoll checks that a restarted assigner does not time out an old step before it has polled the
// indexer.
func TestReindexDoesNotTimeOutBeforeFirstPoll(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newReindexTest(t, dir)
		defer func() { u.Close() }()
		u.beginReindex(control.ReindexSettings{}, u.nodes[0].id)
		u.wait("running: running")
		time.Sleep(time.Hour)
		u.launch()
		u.controller.AdvanceTask(t.Context(), time.Now())
		u.wait("done: done")
	})
}

// TestReindexPauseStartsNoOtherIndexer checks that a pause lets the current indexer finish, but starts no other.
func TestReindexPauseStartsNoOtherIndexer(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newReindexTest(t, dir)
		defer func() { u.Close() }()
		u.beginReindex(control.ReindexSettings{}, u.all()...)
		u.wait("running: running pending pending")
		u.change(control.TaskChange{Do: "pause"})
		u.launch()
		u.wait("paused: done pending pending")
		for range 30 {
			u.tick(false)
		}
		if asked, _ := u.asked(); fmt.Sprint(asked) != "[1 0 0]" {
			t.Errorf("asked %v while it is paused", asked)
		}
		u.change(control.TaskChange{Do: "resume"})
		u.wait(allDone)
	})
}

// TestReindexWaitsForFrozenIndexer checks that a frozen indexer is not reindexed until it is unfrozen, because a reindex restores
// nothing while the indexer is frozen. A freeze during the reindex restarts the step.
func TestReindexWaitsForFrozenIndexer(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newReindexTest(t, dir)
		defer func() { u.Close() }()
		x := u.nodes[0]
		x.set(func() { x.frozen = true })
		u.beginReindex(control.ReindexSettings{}, x.id)
		for range 30 {
			u.tick(false)
		}
		if u.states() != "running: pending" || !strings.Contains(u.text(0), "frozen") || x.reindexing.asked != 0 {
			t.Errorf("%s, %q, asked %d", u.states(), u.text(0), x.reindexing.asked)
		}
		x.set(func() { x.frozen = false })
		u.wait("running: running")
		x.set(func() { x.frozen = true })
		u.wait("running: pending")
		x.set(func() { x.frozen = false })
		u.wait("done: done")
		if x.reindexing.asked != 2 {
			t.Errorf("asked %d times, want 2", x.reindexing.asked)
		}
	})
}

// TestReindexMarksDamagedIndexersComplete checks the MarkWhole setting. An indexer that has lost index entries must be marked as complete
// when its reindex finishes, unless the reindex has skipped publishers.
func TestReindexMarksDamagedIndexersComplete(t *testing.T) {
	t.Run("passed over at once", func(t *testing.T) { marksWhole(t, func(r *restartable) { r.passes = 3 }) })
	t.Run("closed meanwhile", func(t *testing.T) { marksWhole(t, func(r *restartable) { r.closed = 3 }) })
}

func marksWhole(t *testing.T, passOver func(*restartable)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newReindexTest(t, dir)
		defer func() { u.Close() }()
		u.tick(false)
		if _, err := u.controller.NewTask(control.Task{Kind: control.TaskReindex, Reindex: &control.ReindexSettings{}}, nil); !errors.Is(err, admin.ErrBadRequest) {
			t.Errorf("none is damaged: %v", err)
		}
		for _, r := range u.nodes[1:] {
			r.set(func() { r.lost = 0.01 })
		}
		u.nodes[2].set(func() { passOver(u.nodes[2]) })
		u.beginReindex(control.ReindexSettings{MarkWhole: true})
		if task, _ := u.controller.ActiveTask(); len(task.Steps) != 2 || task.Steps[0].Indexer != u.nodes[1].id {
			t.Fatalf("steps %+v, want the two that are damaged", task.Steps)
		}
		u.wait("failed: done failed")
		if !strings.Contains(u.text(1), "skipped 3 publishers") {
			t.Errorf("it says %q", u.text(1))
		}
		if got := fmt.Sprint(u.nodes[0].whole, u.nodes[1].whole, u.nodes[2].whole); got != "0 1 0" {
			t.Errorf("marked as whole: %s", got)
		}
	})
}
