package control

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/signpost-index/signpost/assigner/internal/intents"
)

// TestTasksFileIsRejectedIfInvalid checks that Open fails if the tasks file is truncated, or contains a task that lacks its settings or has
// an unknown kind. The error must tell the operator what to do.
func TestTasksFileIsRejectedIfInvalid(t *testing.T) {
	for name, tc := range map[string]struct {
		text string
		good bool
	}{
		"upgrade":                  {`{"Last":1,"Tasks":[{"ID":"upgrade-1","Kind":"upgrade","State":"running","Settings":{"MaxDown":"1"},"Steps":[]}]}`, true},
		"reindex":                  {`{"Last":1,"Tasks":[{"ID":"reindex-1","Kind":"reindex","State":"running","Reindex":{},"Steps":[]}]}`, true},
		"nothing":                  {`{}`, true},
		"upgrade without settings": {`{"Last":1,"Tasks":[{"ID":"upgrade-1","Kind":"upgrade","State":"running","Steps":[]}]}`, false},
		"reindex without settings": {`{"Last":1,"Tasks":[{"ID":"reindex-1","Kind":"reindex","State":"done","Settings":{"MaxDown":"1"},"Steps":[]}]}`, false},
		"of a newer version":       {`{"Last":1,"Tasks":[{"ID":"fly-1","Kind":"fly","State":"running","Steps":[]}]}`, false},
		"cut off":                  {`{"Last":1,"Tasks":[{"ID":"upg`, false},
	} {
		t.Run(name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "tasks")
			if err := os.WriteFile(file, []byte(tc.text), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := Open(Config{TasksFile: file, Requests: inMemory()})
			if tc.good && err != nil || !tc.good && (err == nil || !strings.Contains(err.Error(), "move the file away")) {
				t.Errorf("opened with %v", err)
			}
		})
	}
}

// TestTaskOfOlderReleaseResumes checks that the tasks file of an older release is read, including the step in progress.
func TestTaskOfOlderReleaseResumes(t *testing.T) {
	file := filepath.Join(t.TempDir(), "tasks")
	const older = `{
 "Last": 2,
 "Tasks": [
  {
   "ID": "upgrade-2", "Kind": "upgrade", "State": "running", "Since": "2026-11-27T03:00:00Z", "By": "root",
   "Settings": {"MaxDown": "1", "MinCopies": 1, "DownFor": 30000000000, "BackWithin": 240000000000, "Exec": true},
   "Steps": [
    {"Indexer": "12D3KooWGC6TvWhfapngX6wvJHMYvKpDMXPb3ZnCZ6dMoaMtimQ5", "Admin": "http://a:3", "State": "away", "Since": "2026-11-27T03:01:00Z", "Started": "2026-11-01T00:00:00Z", "Commands": 1}
   ]
  }
 ]
}
`
	if err := os.WriteFile(file, []byte(older), 0o600); err != nil {
		t.Fatal(err)
	}
	ctl, err := Open(Config{TasksFile: file, Requests: inMemory()})
	if err != nil {
		t.Fatal(err)
	}
	if task, ok := ctl.ActiveTask(); !ok || task.By != "root" || task.Settings.DownFor != DefaultDownFor || task.Steps[0].State != StepAway {
		t.Errorf("%v %+v", ok, task)
	}
	if _, err := ctl.ChangeTask("upgrade-2", TaskChange{Do: "end"}); err != nil {
		t.Error(err)
	}
	if next, err := ctl.Begin(Task{Kind: TaskReindex, Reindex: &ReindexSettings{}}); err != nil || next.ID != "reindex-3" {
		t.Errorf("the next task is %q, %v", next.ID, err)
	}
}

func inMemory() *intents.Store {
	s, _ := intents.Open("") // cannot fail, because an empty path means that no file is read
	return s
}

func TestPauseAtOneAssignerAndProgressAtTheOtherAreBothKept(t *testing.T) {
	primary, standby := &Controller{}, &Controller{}
	primary.store, standby.store = inMemory(), inMemory()
	merge := func(to, from *Controller) {
		entries, _ := from.store.Entries()
		if err := to.store.Merge(entries); err != nil {
			t.Fatal(err)
		}
	}
	id, err := intents.DecodePeer("12D3KooWGC6TvWhfapngX6wvJHMYvKpDMXPb3ZnCZ6dMoaMtimQ5")
	if err != nil {
		t.Fatal(err)
	}
	step := TaskStep{Indexer: id, State: StepPending}
	task, err := standby.Begin(Task{Kind: TaskReindex, State: TaskRunning, Reindex: &ReindexSettings{}, Steps: []TaskStep{step, step}})
	if err != nil {
		t.Fatal(err)
	}
	merge(primary, standby)
	if _, err := standby.ChangeTask(task.ID, TaskChange{Do: "pause"}); err != nil {
		t.Fatal(err)
	}
	if _, err := primary.ChangeTask(task.ID, TaskChange{Do: "skip", Reason: "test"}); err != nil {
		t.Fatal(err)
	}
	merge(primary, standby)
	merge(standby, primary)
	for _, ctl := range []*Controller{primary, standby} {
		if got, _ := ctl.ActiveTask(); got.State != TaskPaused || got.current() != 1 {
			t.Errorf("got %+v, want a paused task at its second step", got)
		}
	}
}
