package assigner

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// restartable is a fake Signpost indexer that can be restarted. Like a real one, it first enters a maintenance hold (a temporary freeze).
type restartable struct {
	*oursIndexer
	reindexing
	started   time.Time
	heldUntil time.Time
	by        admin.FrozenBy
	restarts  int
	sick      bool // if set, the indexer's find port is unresponsive
	fails     bool // the restart command fails
	stays     bool // the restart command has no effect
	downFor   time.Duration
	upAt      time.Time
}

func (r *restartable) Hold(_ context.Context, d time.Duration, _ string) error {
	r.set(func() {
		if !r.frozen {
			r.frozen, r.by = true, admin.FrozenByMaintenance
		}
		r.heldUntil = time.Now().Add(d)
	})
	return nil
}

func (r *restartable) Unfreeze(context.Context) error {
	if time.Now().Before(r.heldUntil) {
		return admin.ErrHeld
	}
	r.set(func() { r.frozen, r.by = false, "" })
	return nil
}

func (r *restartable) Node(ctx context.Context) (admin.NodeStatus, error) {
	n, err := r.oursIndexer.Node(ctx)
	n.Started, n.FrozenBy = r.started, r.by
	n.HeldSeconds = max(time.Until(r.heldUntil), 0).Seconds()
	r.tell(&n)
	return n, err
}

// restart simulates the operator's restart command.
func (r *restartable) restart() error {
	if r.fails {
		return errors.New("no such version")
	}
	if !r.stays && r.mode != isDown { // the restart command may run twice for one indexer
		r.restarts++
		_ = r.Hold(context.Background(), time.Minute, "")
		r.set(func() { r.mode = isDown })
		r.upAt = time.Now().Add(r.downFor)
	}
	return nil
}

// upgradeTest is a pool of three indexers with two replicas per publisher, and an assigner that can be killed. It runs in virtual time.
type upgradeTest struct {
	*Assigner
	t     *testing.T
	file  string
	nodes []*restartable
	ran   map[string]bool // indexers for which the simulated `pool upgrade --exec` has run the restart command
	most  int             // maximum number of indexers that were down at the same time
	exec  bool            // whether the upgrade is started as with --exec, which runs the restart commands
	// unheld disables the checks that an indexer is down only during a maintenance hold, and that no publisher moves.
	unheld bool
}

func newUpgradeTest(t *testing.T, dir string) *upgradeTest {
	u := &upgradeTest{t: t, file: filepath.Join(dir, "intents"), ran: make(map[string]bool)}
	for n := range 3 {
		r := &restartable{oursIndexer: newOurs(newFake(realID(t, int64(n+1)))), started: time.Now(), downFor: 5 * time.Second}
		for k := range 3 {
			if k != n {
				p := realID(t, int64(k+11))
				r.roles[p] = &admin.PublisherRole{Publisher: p, Role: admin.RoleOwner, Mark: "m", Height: 5}
			}
		}
		u.nodes = append(u.nodes, r)
	}
	u.launch()
	return u
}

// launch opens a new assigner, after closing the previous one.
func (u *upgradeTest) launch() {
	u.t.Helper()
	if u.Assigner != nil {
		u.Close()
	}
	cfg := Config{Listener: newIdleListener(), Replication: 2, Operating: Operating{IntentsFile: u.file}, Logger: slog.New(slog.DiscardHandler)}
	by := make(map[string]pool.Client)
	find := make(map[string]*restartable)
	for n, r := range u.nodes {
		name := fmt.Sprint("n", n)
		cfg.Members = append(cfg.Members, admin.PoolMember{Find: url("find", name), Ingest: url("ingest", name), Admin: url("admin", name)})
		by[url("admin", name)], find[url("find", name)] = r, r
	}
	var err error
	u.Assigner, err = open(cfg, dependencies{
		connect: func(m admin.PoolMember, _ string) (pool.Client, error) { return by[m.Admin], nil },
		healthy: func(_ context.Context, base string) error {
			if find[base].sick {
				return errors.New("503")
			}
			return nil
		},
	})
	if err != nil {
		u.t.Fatal(err)
	}
}

// tick advances the test by one second. Indexers whose restart is over come back, all indexers are polled, and the upgrade task advances
// once. If command is true, tick also runs the restart commands that are due.
func (u *upgradeTest) tick(command bool) {
	out := 0
	for _, r := range u.nodes {
		if r.mode == isDown && !r.upAt.IsZero() && !time.Now().Before(r.upAt) {
			r.set(func() { r.mode, r.frozen, r.by = up, false, "" })
			r.started, r.upAt, r.heldUntil = time.Now(), time.Time{}, time.Time{}
		}
		if r.mode == isDown {
			out++
			if !u.unheld && (!r.frozen || time.Now().After(r.heldUntil)) {
				u.t.Errorf("indexer %s is down and not held", r.id)
			}
		}
	}
	u.most = max(u.most, out)
	pollAll(u.t.Context(), u.pool)
	if steps := plan.Decide(u.pool.Planner.Peek(time.Now())).Steps; len(steps) > 0 && !u.unheld {
		u.t.Errorf("publishers would move: %v", steps)
	}
	u.controller.AdvanceTask(u.t.Context(), time.Now())
	if command {
		u.commands()
	}
	time.Sleep(time.Second)
}

// commands simulates `signpost pool upgrade --exec`.
func (u *upgradeTest) commands() {
	t, ok := u.controller.ActiveTask()
	if !ok {
		return
	}
	for _, s := range t.Steps {
		tell := func(result, text string) error {
			_, err := u.controller.ChangeTask(t.ID, control.TaskChange{Do: "command", Indexer: s.Indexer, Result: result, Text: text})
			return err
		}
		if s.State != control.StepReady || t.State != control.TaskRunning || u.ran[string(s.Indexer)] {
			continue
		}
		u.ran[string(s.Indexer)] = true
		if err := u.nodeOf(s.Indexer).restart(); err != nil {
			if err := tell(control.CommandFailed, err.Error()); err != nil {
				u.t.Error(err)
			}
		}
	}
}

func (u *upgradeTest) nodeOf(id peer.ID) *restartable {
	return u.nodes[slices.IndexFunc(u.nodes, func(r *restartable) bool { return r.id == id })]
}

func (u *upgradeTest) begin() {
	u.t.Helper()
	u.tick(false)
	t, err := u.controller.NewTask(control.Task{Kind: control.TaskUpgrade, Settings: &control.UpgradeSettings{MaxDown: "1", MinCopies: 1, DownFor: 10 * time.Second, BackWithin: time.Minute, Exec: u.exec}}, nil)
	if err == nil {
		_, err = u.controller.Begin(t)
	}
	if err != nil {
		u.t.Fatal(err)
	}
}

// states returns the state of the assigner's newest task, such as an upgrade, followed by the state of each of the task's steps.
func (u *upgradeTest) states() string {
	all := u.controller.Requested()
	if len(all) == 0 {
		return ""
	}
	t := all[len(all)-1]
	words := []string{string(t.State) + ":"}
	for _, s := range t.Steps {
		words = append(words, string(s.State))
	}
	return strings.Join(words, " ")
}

func (u *upgradeTest) until(state string) {
	u.t.Helper()
	for range 400 {
		if u.states() == state {
			return
		}
		u.tick(true)
	}
	u.t.Fatalf("it is %q, want %q", u.states(), state)
}

// wait advances the test until u.states returns the given state. Unlike the method until, it runs no restart commands.
func (u *upgradeTest) wait(state string) {
	u.t.Helper()
	for range 100 {
		if u.tick(false); u.states() == state {
			return
		}
	}
	u.t.Fatalf("it is %q, want %q", u.states(), state)
}

func (u *upgradeTest) restarts() (n []int) {
	for _, r := range u.nodes {
		n = append(n, r.restarts)
	}
	return n
}
