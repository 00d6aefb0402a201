package operators

import (
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
)

// Task is long work on several indexers, step by step. Upgrades and re-indexes are
// requested by an operator and kept on disk. Drains and backfills are shown as the
// assigner sees them.
type Task struct {
	ID    string // such as "upgrade-3"
	Kind  TaskKind
	State TaskState
	intents.Wish
	Settings *UpgradeSettings `json:",omitempty"` // of an upgrade
	Reindex  *ReindexSettings `json:",omitempty"` // of a re-index
	Steps    []TaskStep
	Ended    time.Time `json:",omitzero"`
}

// TaskKind is what a task is about.
type TaskKind string

const (
	TaskUpgrade TaskKind = "upgrade" // indexers are restarted, one after the other
	TaskReindex TaskKind = "reindex" // indexers apply all ads again, one after the other
	TaskDrain   TaskKind = "drain"   // an indexer's publishers go to others
	TaskFill    TaskKind = "fill"    // an indexer fetches older ads
)

// TaskState is how a task stands.
type TaskState string

const (
	TaskRunning TaskState = "running"
	TaskPaused  TaskState = "paused"
	TaskFailed  TaskState = "failed" // one step has; an operator retries or skips it
	TaskDone    TaskState = "done"
	TaskEnded   TaskState = "ended" // an operator has ended it before it was done
)

// TaskStep is one indexer's part of a task.
type TaskStep struct {
	Indexer peer.ID
	Find    string `json:",omitempty"`
	Ingest  string `json:",omitempty"`
	Admin   string `json:",omitempty"`
	State   StepState
	Since   time.Time `json:",omitzero"` // of State
	// Text says what the step waits for, or why it failed or was skipped.
	Text string `json:",omitempty"`
	// Started is when the process began that is to be restarted.
	Started time.Time `json:",omitzero"`
	// Deprecated: use State.
	Commands int `json:",omitzero"`
	// Deprecated: use State.
	Refused bool `json:",omitzero"`
	// Lost is the part of all multihashes of which the indexer had lost postings when
	// it was asked to apply all ads again, and PassedOver how many publishers it then
	// left out.
	Lost       float64 `json:",omitzero"`
	PassedOver int     `json:",omitzero"`
}

// StepState is how far a step of a task is. An upgrade's goes down the list.
type StepState string

const (
	StepPending StepState = "pending"
	StepReady   StepState = "ready"   // it may be restarted now
	StepAway    StepState = "away"    // it is being restarted
	StepThawing StepState = "thawing" // it is back, and catches up
	StepDone    StepState = "done"
	StepFailed  StepState = "failed"
	StepSkipped StepState = "skipped"
	StepRunning StepState = "running" // of a task that is no upgrade: it is under way
)

func (t Task) over() bool { return t.State == TaskDone || t.State == TaskEnded }

func (s TaskStep) over() bool { return s.State == StepDone || s.State == StepSkipped }

// current is the step that the task is at, or -1.
func (t Task) current() int {
	return slices.IndexFunc(t.Steps, func(s TaskStep) bool { return !s.over() })
}

// to is the step in another state.
func (s TaskStep) to(state StepState, now time.Time, format string, args ...any) TaskStep {
	if s.State != state {
		s.State, s.Since = state, now.UTC()
	}
	s.Text = fmt.Sprintf(format, args...)
	return s
}

// with is the task with a step in its place. Others may read t: it stays as it is.
func (t Task) with(n int, s TaskStep, now time.Time) Task {
	t.Steps = slices.Clone(t.Steps)
	t.Steps[n] = s
	return t.settled(now)
}

// settled is the task in the state that follows from its steps.
func (t Task) settled(now time.Time) Task {
	switch n := t.current(); {
	case t.over():
	case n < 0:
		t.State, t.Ended = TaskDone, now.UTC()
	case t.State == TaskPaused:
	case t.Steps[n].State == StepFailed:
		t.State = TaskFailed
	default:
		t.State = TaskRunning
	}
	return t
}

// check refuses a kept task that cannot be carried out.
func (t Task) check() error {
	switch {
	case t.Kind != TaskUpgrade && t.Kind != TaskReindex:
		return fmt.Errorf("%.100q is of a kind that this version does not know: %.100q", t.ID, t.Kind)
	case t.Kind == TaskUpgrade && t.Settings == nil, t.Kind == TaskReindex && t.Reindex == nil:
		return fmt.Errorf("%.100q has no settings", t.ID)
	}
	return nil
}

// stepOf finds the step of an indexer; without one it is the current step.
func (t Task) stepOf(indexer peer.ID) (int, error) {
	n := t.current()
	if indexer != "" {
		n = slices.IndexFunc(t.Steps, func(s TaskStep) bool { return s.Indexer == indexer })
	}
	if n < 0 {
		return n, fmt.Errorf("%w: %s has no such step", admin.ErrNotFound, t.ID)
	}
	return n, nil
}
