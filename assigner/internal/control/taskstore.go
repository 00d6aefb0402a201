package control

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/internal/base/advice"
	"github.com/signpost-index/signpost/internal/base/durable"
)

// maxKept is the number of tasks that are remembered, including finished ones.
const maxKept = 20

// Tasks are replicated together with the operator settings. A task and each of its steps have separate keys. A command
// at one assigner, such as a pause, therefore does not conflict with progress that the other assigner records:
//
//	task upgrade-3 1798302000      the task in JSON, without its steps
//	task upgrade-3 1798302000 0    its first step
//
// The key includes the Unix time of the request, because two assigners may give the same ID to different tasks.
const taskPrefix = "task "

// taskStore keeps the tasks that operators have requested. It is safe for concurrent use.
type taskStore struct {
	store  *intents.Store
	cached atomic.Pointer[decodedTasks]
}

type decodedTasks struct {
	digest string // digest of the store's entries when the tasks were decoded
	tasks  []Task
}

// open initializes the task store. If a tasks file in the legacy format exists, it moves that file's tasks into the
// store.
func (s *taskStore) open(store *intents.Store, file string) error {
	s.store = store
	// Removing a missing file would fail on a read-only disk.
	if _, err := os.Stat(file); err != nil || durable.CheckOwnJSON(file, "Tasks") != nil {
		return nil
	}
	var old struct{ Tasks []Task }
	err := durable.ReadJSON(file, &old)
	for _, t := range old.Tasks {
		err = errors.Join(err, t.check())
	}
	if err != nil {
		return fmt.Errorf("tasks file %s: %w; move the file away to start without its tasks", file, err)
	}
	if len(old.Tasks) > 0 && len(s.Requested()) == 0 {
		if err := s.change(func([]Task) ([]Task, error) { return old.Tasks, nil }); err != nil {
			return err
		}
	}
	if err := os.Remove(file); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("tasks file: %w", err)
	}
	return nil
}

func (t Task) key() string { return fmt.Sprintf("%s%s %d", taskPrefix, t.ID, t.Since.Unix()) }

func (t Task) stepKey(n int) string { return t.key() + " " + strconv.Itoa(n) }

// number returns the number in the task's ID.
func (t Task) number() int {
	n, _ := strconv.Atoi(strings.TrimPrefix(t.ID, string(t.Kind)+"-"))
	return n
}

// encode adds the task and its steps to the map of replicated values. The task states "failed" and "done" are not
// stored, because they can be derived from the steps.
func (t Task) encode(values map[string]string) error {
	for n, step := range t.Steps {
		b, err := json.Marshal(step)
		if err != nil {
			return err
		}
		values[t.stepKey(n)] = string(b)
	}
	if t.State == TaskFailed || t.State == TaskDone {
		t.State, t.Ended = TaskRunning, time.Time{}
	}
	t.Steps = nil
	b, err := json.Marshal(t)
	values[t.key()] = string(b)
	return err
}

// decodeTasks decodes the tasks from the replicated values, oldest first. It skips tasks that this version cannot
// execute.
func decodeTasks(values map[string]string) (tasks []Task) {
	for key, value := range values {
		var t Task
		if strings.Count(key, " ") != 2 || json.Unmarshal([]byte(value), &t) != nil || t.check() != nil || t.key() != key {
			continue
		}
		t.Steps = nil
		lastChange := t.Since
		for {
			var step TaskStep
			if json.Unmarshal([]byte(values[t.stepKey(len(t.Steps))]), &step) != nil {
				break
			}
			t.Steps = append(t.Steps, step)
			if step.Since.After(lastChange) {
				lastChange = step.Since
			}
		}
		tasks = append(tasks, t.withDerivedState(lastChange))
	}
	slices.SortFunc(tasks, func(a, b Task) int { return cmp.Or(cmp.Compare(a.number(), b.number()), cmp.Compare(a.key(), b.key())) })
	return tasks
}

// Requested returns the tasks that operators have requested, oldest first. The caller must not modify them.
func (s *taskStore) Requested() []Task {
	entries, digest := s.store.Entries()
	cached := s.cached.Load()
	if cached == nil || cached.digest != digest {
		cached = &decodedTasks{digest, decodeTasks(entries.Values(taskPrefix))}
		s.cached.Store(cached)
	}
	return cached.tasks
}

// ActiveTask returns the unfinished task, if there is one. If both assigners started a task during a partition, the
// tasks run one after the other.
func (s *taskStore) ActiveTask() (Task, bool) { return firstUnfinished(s.Requested()) }

func firstUnfinished(tasks []Task) (Task, bool) {
	for _, t := range tasks {
		if !t.finished() {
			return t, true
		}
	}
	return Task{}, false
}

// Begin stores a task and gives it an ID. It refuses while another task is unfinished.
func (s *taskStore) Begin(t Task) (Task, error) {
	err := s.change(func(tasks []Task) ([]Task, error) {
		if a, ok := firstUnfinished(tasks); ok {
			return nil, advice.Errorf("%w: %s is %s: finish it first, or end it (%s)",
				admin.ErrRefused, a.ID, a.State, advice.TaskEnd.With(a.ID))
		}
		last := 0
		if len(tasks) > 0 {
			last = tasks[len(tasks)-1].number()
		}
		t.ID = fmt.Sprintf("%s-%d", t.Kind, last+1)
		return append(tasks[max(0, len(tasks)-maxKept+1):], t), nil
	})
	return t, err
}

// UpdateTask replaces the task with the given ID by the result of f.
func (s *taskStore) UpdateTask(id string, f func(Task) (Task, error)) error {
	return s.change(func(tasks []Task) ([]Task, error) {
		n := slices.IndexFunc(tasks, func(t Task) bool { return t.ID == id && !t.finished() })
		if n < 0 {
			n = slices.IndexFunc(tasks, func(t Task) bool { return t.ID == id })
		}
		if n < 0 {
			return nil, fmt.Errorf("%w: no task %.100q", admin.ErrNotFound, id)
		}
		t, err := f(tasks[n])
		tasks[n] = t
		return tasks, err
	})
}

// change replaces the tasks by the result of f, which may modify its argument. After an error, nothing changes.
func (s *taskStore) change(f func([]Task) ([]Task, error)) error {
	return s.store.ChangeValues(taskPrefix, func(values map[string]string) error {
		tasks := decodeTasks(values)
		for _, t := range tasks {
			delete(values, t.key())
			for n := range t.Steps {
				delete(values, t.stepKey(n))
			}
		}
		tasks, err := f(tasks)
		for _, t := range tasks {
			err = errors.Join(err, t.encode(values))
		}
		return err
	})
}
