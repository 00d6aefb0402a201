package assigner

import (
	"errors"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/intents"
)

// TestTasksOverHTTP starts, pauses, resumes and ends an upgrade, and skips some of its steps. Invalid requests must be rejected, and
// every change must be stored.
func TestTasksOverHTTP(t *testing.T) {
	file := filepath.Join(t.TempDir(), "intents")
	ot := newOperatorTest(t, Operating{IntentsFile: file})
	ctx, c := t.Context(), ot.client
	x, y := ot.x.id.String(), ot.y.id.String()
	set := control.UpgradeSettings{MaxDown: "2", MinCopies: 1, DownFor: 20 * time.Second, BackWithin: time.Minute, Exec: true}
	why := intents.Wish{By: "root", Reason: "version 2"}
	upgrade := func(change func(*control.UpgradeSettings), indexers ...string) error {
		s := set
		change(&s)
		_, err := c.Upgrade(ctx, s, indexers, why)
		return err
	}
	keep := func(*control.UpgradeSettings) {}
	for _, c := range []struct {
		what      string
		got, want error
	}{
		{"nobody may be down", upgrade(func(s *control.UpgradeSettings) { s.MaxDown = "10%" }, x), admin.ErrBadRequest},
		{"more copies than can be", upgrade(func(s *control.UpgradeSettings) { s.MinCopies = 65 }, x), admin.ErrBadRequest},
		{"down for days", upgrade(func(s *control.UpgradeSettings) { s.DownFor = 48 * time.Hour }, x), admin.ErrBadRequest},
		{"back at once", upgrade(func(s *control.UpgradeSettings) { s.BackWithin = 0 }, x), admin.ErrBadRequest},
		{"an indexer nobody knows", upgrade(keep, realID(t, 77).String()), admin.ErrNotFound},
		{"all, and one is not read", upgrade(keep), admin.ErrUnavailable},
		{"one", upgrade(keep, x), nil},
	} {
		if !errors.Is(c.got, c.want) {
			t.Errorf("%s: %v, want %v", c.what, c.got, c.want)
		}
	}
	if _, err := c.ChangeTask(ctx, "upgrade-1", "end", "", why); err != nil {
		t.Fatal(err)
	}
	done, err := c.Upgrade(ctx, set, []string{y, url("admin", "x")}, why)
	if err != nil || done.Text != "upgrade-2: 2 indexers are restarted, one after the other" {
		t.Fatalf("%+v, %v", done, err)
	}
	if err := upgrade(keep, x); !errors.Is(err, admin.ErrRefused) || !strings.Contains(err.Error(), "upgrade-2 is running") {
		t.Errorf("another one: %v", err)
	}
	newest := func() control.Task {
		t.Helper()
		p, err := c.Tasks(ctx)
		if err != nil {
			t.Fatal(err)
		}
		return p.Tasks[len(p.Tasks)-1]
	}
	if got := newest(); got.Steps[0].Indexer != ot.x.id || got.Steps[1].Indexer != ot.y.id || got.By != "root" || *got.Settings != set {
		t.Errorf("task %+v", got)
	}
	change := func(do, indexer, reason string) error {
		_, err := c.ChangeTask(ctx, "upgrade-2", do, indexer, intents.Wish{Reason: reason})
		return err
	}
	for _, step := range []struct {
		what string
		got  func() error
		want error
	}{
		{"retry of what has not failed", func() error { return change("retry", x, "") }, admin.ErrRefused},
		{"skip for no reason", func() error { return change("skip", x, " ") }, admin.ErrBadRequest},
		{"something else", func() error { return change("dance", x, "") }, admin.ErrBadRequest},
		{"resume of what runs", func() error { return change("resume", "", "") }, admin.ErrRefused},
		{"a command too early", func() error { return c.Command(ctx, "upgrade-2", x, control.CommandBegun, "") }, admin.ErrRefused},
		{"a failure of none", func() error { return c.Command(ctx, "upgrade-2", x, control.CommandFailed, "why") }, admin.ErrRefused},
		{"an unknown task", func() error { _, err := c.ChangeTask(ctx, "upgrade-9", "pause", "", intents.Wish{}); return err }, admin.ErrNotFound},
		{"pause", func() error { return change("pause", "", "") }, nil},
		{"pause again", func() error { return change("pause", "", "") }, admin.ErrRefused},
		{"resume", func() error { return change("resume", "", "") }, nil},
		{"skip of the second", func() error { return change("skip", y, "a new disk") }, nil},
		{"skip again", func() error { return change("skip", y, "a new disk") }, admin.ErrRefused},
		{"skip of the current", func() error { return change("skip", "", "out of order") }, nil},
		{"when it is over", func() error { return change("pause", "", "") }, admin.ErrRefused},
	} {
		if err := step.got(); !errors.Is(err, step.want) {
			t.Errorf("%s: %v, want %v", step.what, err, step.want)
		}
	}
	got := newest()
	if got.State != control.TaskDone || got.Steps[0].Text != "out of order" || got.Steps[1].Text != "a new disk" {
		t.Errorf("task %+v", got)
	}
	kept, err := control.Open(control.Config{Requests: reopenIntents(t, file)})
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(got, kept.Requested()[1]); diff != "" {
		t.Errorf("in the file:\n%s", diff)
	}
}

// TestReindexOverHTTP checks that a reindex is controlled by the same requests as an upgrade, and can start only if no other task is
// in progress.
func TestReindexOverHTTP(t *testing.T) {
	file := filepath.Join(t.TempDir(), "intents")
	ot := newOperatorTest(t, Operating{IntentsFile: file})
	ctx, c := t.Context(), ot.client
	x, y := ot.x.id.String(), ot.y.id.String()
	set := control.ReindexSettings{BackWithin: time.Minute, MarkWhole: true}
	begin := func(s control.ReindexSettings, indexers ...string) error {
		_, err := c.Reindex(ctx, s, indexers, intents.Wish{By: "root", Reason: "damage"})
		return err
	}
	change := func(do, reason string) func() error {
		return func() error {
			_, err := c.ChangeTask(ctx, "reindex-1", do, "", intents.Wish{Reason: reason})
			return err
		}
	}
	fail := func() error {
		return ot.controller.UpdateTask("reindex-1", func(t control.Task) (control.Task, error) {
			t.Steps = slices.Clone(t.Steps)
			t.Steps[0].State, t.Steps[0].Text = control.StepFailed, "it refused"
			if t.Steps[0].State == control.StepFailed {
				t.State = control.TaskFailed
			}
			return t, nil
		})
	}
	for _, step := range []struct {
		what string
		got  func() error
		want error
	}{
		{"none is damaged", func() error { return begin(set) }, admin.ErrBadRequest},
		{"no time at all", func() error { return begin(control.ReindexSettings{}, x) }, admin.ErrBadRequest},
		{"an indexer nobody knows", func() error { return begin(set, realID(t, 77).String()) }, admin.ErrNotFound},
		{"two", func() error { return begin(set, x, y) }, nil},
		{"another one", func() error { return begin(set, x) }, admin.ErrRefused},
		{"a command", func() error { return c.Command(ctx, "reindex-1", x, control.CommandBegun, "") }, admin.ErrRefused},
		{"a command that failed", func() error { return c.Command(ctx, "reindex-1", x, control.CommandFailed, "") }, admin.ErrRefused},
		{"pause", change("pause", ""), nil},
		{"resume", change("resume", ""), nil},
		{"retry of what has not failed", change("retry", ""), admin.ErrRefused},
		{"failure", fail, nil},
		{"retry", change("retry", ""), nil},
		{"failure", fail, nil},
		{"skip for no reason", change("skip", " "), admin.ErrBadRequest},
		{"skip", change("skip", "a new disk"), nil},
		{"end", change("end", ""), nil},
		{"retry when it is over", change("retry", ""), admin.ErrRefused},
	} {
		if err := step.got(); !errors.Is(err, step.want) {
			t.Errorf("%s: %v, want %v", step.what, err, step.want)
		}
	}
	kept, err := control.Open(control.Config{Requests: reopenIntents(t, file)})
	if err != nil {
		t.Fatal(err)
	}
	got := kept.Requested()[0]
	if got.Kind != control.TaskReindex || got.State != control.TaskEnded || *got.Reindex != set || got.Settings != nil || got.Steps[0].Text != "a new disk" ||
		got.Steps[1].Indexer != ot.y.id || got.Steps[1].State != control.StepPending || got.Reason != "damage" {
		t.Errorf("kept %+v", got)
	}
}

// TestTaskInProgressAppearsOnPage checks that the page shows the active task and its actions. The public page must omit the reason and
// the messages of commands and indexers.
func TestTaskInProgressAppearsOnPage(t *testing.T) {
	ot := newOperatorTest(t, Operating{Access: admin.Access{Token: pageToken}})
	set := control.ReindexSettings{BackWithin: time.Minute}
	if _, err := ot.client.Reindex(t.Context(), set, []string{ot.x.id.String(), ot.y.id.String()}, intents.Wish{Reason: "a private reason"}); err != nil {
		t.Fatal(err)
	}
	if err := ot.controller.UpdateTask("reindex-1", func(t control.Task) (control.Task, error) {
		t.Steps = slices.Clone(t.Steps)
		t.Steps[0].State, t.Steps[0].Text = control.StepPending, "asked at a private address"
		if t.Steps[0].State == control.StepFailed {
			t.State = control.TaskFailed
		}
		return t, nil
	}); err != nil {
		t.Fatal(err)
	}
	_, operate := ask(t, ot.operatorHandler(), "GET", "/?part=live", "pool.example", pageToken)
	_, public := ask(t, ot.handler(), "GET", "/?part=live", "pool.example", "")
	for _, want := range []string{"reindex-1 is running", "a private reason", "asked at a private address", "0 of 2 indexers done", "pending", "id=reindex-1&amp;do=pause"} {
		if !strings.Contains(operate, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if !strings.Contains(public, "reindex-1 is running") || strings.Contains(public, "private") || strings.Contains(public, "do=pause") {
		t.Errorf("the page for anybody:\n%s", public)
	}
}

// TestDrainsAreTasks checks that a drain is listed as a task with its remaining work, and that pausing it is persistent.
func TestDrainsAreTasks(t *testing.T) {
	file := filepath.Join(t.TempDir(), "intents")
	ot := newOperatorTest(t, Operating{IntentsFile: file})
	ctx, c := t.Context(), ot.client
	if _, err := c.Drain(ctx, ot.x.id.String(), intents.Wish{By: "root"}); err != nil {
		t.Fatal(err)
	}
	id := "drain-" + ot.x.id.String()
	for _, step := range []struct {
		do    string
		state control.TaskState
	}{{"pause", control.TaskPaused}, {"resume", control.TaskRunning}} {
		do, state := step.do, step.state
		if _, err := c.ChangeTask(ctx, id, do, "", intents.Wish{}); err != nil {
			t.Fatal(err)
		}
		p, err := c.Tasks(ctx)
		if err != nil || len(p.Tasks) != 1 || p.Tasks[0].ID != id || p.Tasks[0].State != state || p.Tasks[0].Steps[0].Text != "the indexer still owns 1 publisher and stores older content of 0 more" {
			t.Errorf("%s: %+v, %v", do, p, err)
		}
		s, err := intents.Open(file)
		if err != nil {
			t.Fatal(err)
		}
		if d, _ := s.Current().DrainOf(ot.x.id); d.Paused != (state == control.TaskPaused) || d.By != "root" {
			t.Errorf("%s: kept %+v", do, d)
		}
	}
	for _, v := range ot.pool.Planner.Peek(time.Now()).Indexers {
		if v.ID == ot.x.id && (!v.Draining || v.NoNew) {
			t.Errorf("drained: %+v", v)
		}
	}
	if _, err := c.ChangeTask(ctx, "drain-"+ot.y.id.String(), "pause", "", intents.Wish{}); !errors.Is(err, admin.ErrNotFound) {
		t.Errorf("pause of no drain: %v", err)
	}
	if _, err := c.ChangeTask(ctx, id, "skip", "", intents.Wish{Reason: "r"}); !errors.Is(err, admin.ErrRefused) {
		t.Errorf("skip of a drain: %v", err)
	}
}

func reopenIntents(t *testing.T, file string) *intents.Store {
	t.Helper()
	s, err := intents.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
