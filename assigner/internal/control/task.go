package control

import (
	"fmt"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
)

// Task is a long-running operation with one step per indexer. Upgrades and re-indexes are requested by an operator and
// stored. Tasks for drains and copies are derived from the state of the pool, for display.
type Task struct {
	ID    string // such as "upgrade-3"
	Kind  TaskKind
	State TaskState
	intents.Wish
	Settings *UpgradeSettings `json:",omitempty"` // set for an upgrade
	Reindex  *ReindexSettings `json:",omitempty"` // set for a re-index
	Steps    []TaskStep
	Ended    time.Time `json:",omitzero"`
}

// TaskKind is the type of a task.
type TaskKind string

const (
	TaskUpgrade TaskKind = "upgrade" // restarts indexers one at a time
	TaskReindex TaskKind = "reindex" // reprocesses all ads, one indexer at a time
	TaskDrain   TaskKind = "drain"   // moves an indexer's publishers to others
	TaskFill    TaskKind = "fill"    // an indexer copies content from others
)

// TaskState is the state of a task.
type TaskState string

const (
	TaskRunning TaskState = "running"
	TaskPaused  TaskState = "paused"
	TaskFailed  TaskState = "failed" // a step failed; an operator must retry or skip it
	TaskDone    TaskState = "done"
	TaskEnded   TaskState = "ended" // canceled by an operator
)

// TaskStep is one indexer's part of a task.
type TaskStep struct {
	Indexer peer.ID
	Find    string `json:",omitempty"`
	Ingest  string `json:",omitempty"`
	Admin   string `json:",omitempty"`
	State   StepState
	Since   time.Time `json:",omitzero"` // when the step entered its current state
	// Text describes what the step is waiting for, or why it failed or was skipped.
	Text string `json:",omitempty"`
	// Started is the start time of the indexer process that is to be restarted.
	Started time.Time `json:",omitzero"`
	// Lost is the fraction of multihashes whose index entries the indexer had lost when its re-index started.
	// PassedOver is the number of publishers that the re-index skipped.
	Lost       float64 `json:",omitzero"`
	PassedOver int     `json:",omitzero"`
	// Marked is when a re-index marked the indexer's index as complete.
	Marked time.Time `json:",omitzero"`
}

// StepState is the state of a task step. A successful upgrade step goes through the states "pending", "ready", "away"
// (restarting), "thawing" (catching up) and "done".
type StepState string

const (
	StepPending StepState = "pending"
	StepReady   StepState = "ready"   // the indexer may be restarted now
	StepAway    StepState = "away"    // the indexer is restarting
	StepThawing StepState = "thawing" // the indexer is back and catching up
	StepDone    StepState = "done"
	StepFailed  StepState = "failed"
	StepSkipped StepState = "skipped"
	StepRunning StepState = "running" // in progress; not used by upgrades
)

func (t Task) finished() bool { return t.State == TaskDone || t.State == TaskEnded }

func (s TaskStep) finished() bool { return s.State == StepDone || s.State == StepSkipped }

// current returns the index of the first unfinished step, or -1.
func (t Task) current() int {
	return slices.IndexFunc(t.Steps, func(s TaskStep) bool { return !s.finished() })
}

// withState returns a copy of the step s with the given state and formatted text.
func (s TaskStep) withState(state StepState, now time.Time, format string, args ...any) TaskStep {
	if s.State != state {
		s.State, s.Since = state, now.UTC()
	}
	s.Text = fmt.Sprintf(format, args...)
	return s
}

// withStep returns a copy of the task t in which step n is replaced by s. It does not modify t's steps, which may be
// shared.
func (t Task) withStep(n int, s TaskStep, now time.Time) Task {
	t.Steps = slices.Clone(t.Steps)
	t.Steps[n] = s
	return t.withDerivedState(now)
}

// withDerivedState returns a copy of the task t whose state is computed from the states of its steps.
func (t Task) withDerivedState(now time.Time) Task {
	switch n := t.current(); {
	case t.finished():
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

// check returns an error if this version of the assigner cannot execute a stored task.
func (t Task) check() error {
	switch {
	case t.Kind != TaskUpgrade && t.Kind != TaskReindex:
		return fmt.Errorf("task %.100q has a kind that this version does not support: %.100q", t.ID, t.Kind)
	case t.Kind == TaskUpgrade && t.Settings == nil, t.Kind == TaskReindex && t.Reindex == nil:
		return fmt.Errorf("task %.100q has no settings", t.ID)
	}
	return nil
}

// stepOf returns the index of the indexer's step, or of the current step if indexer is empty.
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
