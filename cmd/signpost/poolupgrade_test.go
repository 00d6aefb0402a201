package main

import (
	"bytes"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/urfave/cli/v2"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/cmd/signpost/internal/screen"
)

func upgradeStep(t *testing.T, state assigner.StepState) (assigner.Task, assigner.TaskStep) {
	t.Helper()
	id, err := peer.Decode(idA)
	if err != nil {
		t.Fatal(err)
	}
	s := assigner.TaskStep{Indexer: id, Find: "http://h:1", Ingest: "http://h:2", Admin: "http://h:3", State: state}
	return assigner.Task{ID: "upgrade-1", Kind: assigner.TaskUpgrade, State: assigner.TaskRunning, Steps: []assigner.TaskStep{s},
		Settings: &assigner.UpgradeSettings{DownFor: time.Minute, BackWithin: time.Minute}}, s
}

// TestUpgradeCommandReceivesIndexer checks that the restart command receives the indexer's ID and addresses in its arguments and
// environment. If the command fails, the error must contain the end of its output.
func TestUpgradeCommandReceivesIndexer(t *testing.T) {
	for _, name := range []string{"printenv", "echo", "ls"} {
		if _, err := exec.LookPath(name); err != nil {
			t.Fatal(err)
		}
	}
	task, s := upgradeStep(t, assigner.StepReady)
	for _, c := range []struct{ command, says, fails string }{
		{"printenv UPGRADE_ID UPGRADE_HOST UPGRADE_ADMIN UPGRADE_TASK", idA + "\nh\nhttp://h:3\nupgrade-1\n", ""},
		{"echo {id} {host}:22 {find} {ingest} {admin} {nothing}", idA + " h:22 http://h:1 http://h:2 http://h:3 {nothing}\n", ""},
		{"ls /no/such/{host}", "", "/no/such/h"},
		{"no-such-command-here {id}", "", "no-such-command-here"},
	} {
		var out bytes.Buffer
		u := &follower{out: &out, restartCommand: strings.Fields(c.command)}
		err := u.run(t.Context(), task, s)
		if (err != nil) != (c.fails != "") || err != nil && !strings.Contains(err.Error(), c.fails) || c.fails == "" && out.String() != c.says {
			t.Errorf("%s: %q, %v", c.command, out.String(), err)
		}
	}
	task.Settings.BackWithin = 20 * time.Millisecond
	var out bytes.Buffer
	began := time.Now()
	if err := (&follower{out: &out, restartCommand: strings.Fields("sleep 100")}).run(t.Context(), task, s); err == nil || time.Since(began) > 30*time.Second {
		t.Errorf("a command that hangs: %v after %v", err, time.Since(began))
	}
}

// TestTasksAreShown checks that tasks are printed with their steps, and that escape sequences in a response do not reach the terminal.
func TestTasksAreShown(t *testing.T) {
	task, _ := upgradeStep(t, assigner.StepPending)
	task.Steps[0].Text = "others lack\x1b[31m much"
	task.Reason = "version 2"
	got := taskLines(screen.Layout{}, assigner.TasksPage{Kept: true, Tasks: []assigner.Task{task}})
	if want := "upgrade-1  running: version 2\n  " + idA + "  pending  others lack"; !strings.HasPrefix(got, want) || strings.Contains(got, "\x1b") {
		t.Errorf("%q, want %q first", got, want)
	}
	if got := taskLines(screen.Layout{}, assigner.TasksPage{}); !strings.Contains(got, "no upgrade") || !strings.Contains(got, "--intents") {
		t.Errorf("%q", got)
	}
}

// TestReindexFailureNamesResumeCommand checks that each step is printed once, and that a failure names the command that resumes the task.
func TestReindexFailureNamesResumeCommand(t *testing.T) {
	task, _ := upgradeStep(t, assigner.StepRunning)
	task.ID, task.Kind = "reindex-1", assigner.TaskReindex
	var out bytes.Buffer
	f := &follower{c: cli.NewContext(newApp(&out, &out), nil, nil), kind: task.Kind, out: &out, printedStates: make(map[peer.ID]assigner.StepState)}
	for range 2 {
		if over, err := f.handleUpdate(t.Context(), task); over || err != nil {
			t.Fatalf("while it runs: %v, %v", over, err)
		}
	}
	if got, want := out.String(), idA+"  running\n"; got != want {
		t.Errorf("says %q, want %q", got, want)
	}
	task.State, task.Steps[0].State, task.Steps[0].Text = assigner.TaskFailed, assigner.StepFailed, "it refused"
	over, err := f.handleUpdate(t.Context(), task)
	if !over || err == nil || !strings.Contains(err.Error(), "it refused; signpost pool reindex --resume retries the step") {
		t.Errorf("when it has failed: %v, %v", over, err)
	}
}
