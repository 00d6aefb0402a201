package control

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
)

// taskBehavior defines the behavior of one kind of task.
type taskBehavior struct {
	// advance checks a step, performs any action that is due, and returns the updated step. It relies only on state
	// that is stored in the task or at the indexer, so the step can resume after a crash.
	advance func(ctl *Controller, ctx context.Context, t Task, s TaskStep, now time.Time) TaskStep
	// These fields are used in messages to the operator. doneText says what the task does to an indexer, such as
	// "restarted". pausedText and endedText describe the effect of pausing the task and of ending it early.
	doneText, pausedText, endedText string
}

var taskBehaviors = map[TaskKind]taskBehavior{
	TaskUpgrade: {
		advance:    (*Controller).upgrade,
		doneText:   "restarted",
		pausedText: "no further indexer will be restarted",
		endedText:  "the remaining indexers will not be restarted",
	},
	TaskReindex: {
		advance:    (*Controller).reindex,
		doneText:   "re-indexed",
		pausedText: "no further indexer will start to re-index",
		endedText:  "an indexer that has started to re-index will still finish",
	},
}

// Run advances tasks and expires proposals until ctx is canceled.
func (ctl *Controller) Run(ctx context.Context) error {
	for on := true; on; on = wait.For(ctx, min(ctl.PollInterval, time.Second)) {
		ctl.ExpireProposals(time.Now())
		if ctl.Active() {
			ctl.AdvanceTask(ctx, time.Now())
		}
	}
	return nil
}

// errChanged means that an operator changed the step concurrently.
var errChanged = errors.New("the task's step was changed concurrently")

// AdvanceTask checks the current step of the active task once, and stores any progress.
func (ctl *Controller) AdvanceTask(ctx context.Context, now time.Time) {
	t, ok := ctl.ActiveTask()
	n := t.current()
	if !ok || n < 0 {
		return
	}
	was := t.Steps[n]
	s := taskBehaviors[t.Kind].advance(ctl, ctx, t, was, now)
	if s == was {
		return
	}
	ctl.catchUp(ctx) // an operator may have changed the step at the other assigner
	err := ctl.UpdateTask(t.ID, func(t Task) (Task, error) {
		if n >= len(t.Steps) || t.Steps[n] != was {
			return t, errChanged
		}
		return t.withStep(n, s, now), nil
	})
	if errors.Is(err, errChanged) {
		return
	}
	level := ctl.taskFailures.Level(err, slog.LevelError)
	if err != nil {
		ctl.Logger.Log(ctx, level, "cannot save the progress of a task", "task", t.ID, "err", err)
		return
	}
	if s.State != was.State {
		ctl.Pool.Replicator.Replicate(ctx) // share the progress now, so that the other assigner does not repeat the step
		e := events.Event{Kind: string(t.Kind), Indexer: s.Indexer, Text: t.ID + ": " + string(s.State)}
		if s.State == StepFailed {
			e.Error = s.Text
		} else if s.Text != "" {
			e.Text += ": " + s.Text
		}
		ctl.Events.Add(e)
	}
}

// NewTask returns the task t with one step for each of the given indexers, in pool order. If the list is empty, an
// upgrade covers all indexers, and a re-index covers the indexers that have lost index entries.
func (ctl *Controller) NewTask(t Task, only []peer.ID) (Task, error) {
	members := ctl.Pool.Registry.Members(time.Now())
	if t.Kind == TaskUpgrade {
		if _, err := t.Settings.maxDown(len(members)); err != nil {
			return t, err
		}
	}
	for _, m := range members {
		damaged := m.Up && m.Facts.Node.LostShare > 0
		if len(only) > 0 && !slices.Contains(only, m.ID()) || len(only) == 0 && t.Kind == TaskReindex && !damaged {
			continue
		}
		if m.ID() == "" {
			return t, fmt.Errorf("%w: the indexer at %s has never responded: "+
				"try again when it is up, or list the other indexers explicitly", admin.ErrUnavailable, m.Admin)
		}
		t.Steps = append(t.Steps, TaskStep{Indexer: m.ID(), Find: m.Find, Ingest: m.Ingest, Admin: m.Admin, State: StepPending})
	}
	switch {
	case len(t.Steps) > 0:
		t.State, t.Wish = TaskRunning, intents.Plain(t.Wish)
		return t, nil
	case len(only) == 0 && t.Kind == TaskReindex:
		return t, fmt.Errorf("%w: no indexer reports lost postings: list the indexers to re-index explicitly", admin.ErrBadRequest)
	}
	return t, fmt.Errorf("%w: there is no such indexer", admin.ErrBadRequest)
}

// TaskChange is an operator's change to a task. The field Do holds the kind of change. The values "pause", "resume" and
// "end" apply to the whole task. The values "retry", "skip" and "command" apply to the step of Indexer, or to the
// current step if Indexer is empty.
type TaskChange struct {
	Do      string
	Indexer peer.ID
	Reason  string // why a step is skipped
	// Result and Text report the outcome of a restart command.
	Result, Text string
}

// ChangeTask applies c to the task with the given ID, and returns a description of the change.
func (ctl *Controller) ChangeTask(id string, c TaskChange) (summary string, err error) {
	now := time.Now()
	err = ctl.UpdateTask(id, func(t Task) (Task, error) {
		if t.finished() {
			return t, fmt.Errorf("%w: %s is %s", admin.ErrRefused, t.ID, t.State)
		}
		switch c.Do {
		case "pause", "resume":
			from, to := TaskRunning, TaskPaused
			summary = t.ID + " is paused: " + taskBehaviors[t.Kind].pausedText
			if c.Do == "resume" {
				from, to, summary = to, from, t.ID+" is resumed"
			}
			if t.State != from {
				return t, fmt.Errorf("%w: %s is %s", admin.ErrRefused, t.ID, t.State)
			}
			t.State = to
			return t.withDerivedState(now), nil
		case "end":
			summary = t.ID + " has ended: " + taskBehaviors[t.Kind].endedText
			t.State, t.Ended = TaskEnded, now.UTC()
			return t, nil
		}
		n, err := t.stepOf(c.Indexer)
		if err != nil {
			return t, err
		}
		s := t.Steps[n]
		switch c.Do {
		case "retry":
			summary = fmt.Sprintf("%s: retrying indexer %s", t.ID, s.Indexer)
			s, err = ctl.retry(s, now)
		case "skip":
			summary = fmt.Sprintf("%s: indexer %s is skipped", t.ID, s.Indexer)
			s, err = s.skip(c.Reason, now)
		case "command":
			summary = fmt.Sprintf("%s: result of the restart command for indexer %s: %s", t.ID, s.Indexer, c.Result)
			s, err = t.command(s, c.Result, c.Text, now)
		default:
			return t, fmt.Errorf("%w: do=%q: want pause, resume, retry, skip, end or command", admin.ErrBadRequest, c.Do)
		}
		return t.withStep(n, s, now), err
	})
	return summary, err
}

// retry resumes a failed step. An indexer that has already been restarted is not restarted again.
func (ctl *Controller) retry(s TaskStep, now time.Time) (TaskStep, error) {
	if s.State != StepFailed {
		return s, fmt.Errorf("%w: only a failed step can be retried, and the step of %s is %s", admin.ErrRefused, s.Indexer, s.State)
	}
	if m, _ := ctl.Pool.Registry.Find("", s.Indexer); s.restarted(m) {
		return s.withState(StepThawing, now, ""), nil
	}
	return s.withState(StepPending, now, ""), nil
}

// skip marks a step as skipped. A reason is required.
func (s TaskStep) skip(reason string, now time.Time) (TaskStep, error) {
	reason = strings.TrimSpace(intents.PlainText(reason))
	switch {
	case reason == "":
		return s, fmt.Errorf("%w: skipping a step requires a reason", admin.ErrBadRequest)
	case s.finished():
		return s, fmt.Errorf("%w: cannot skip the step for indexer %s, because the step is already %s",
			admin.ErrRefused, s.Indexer, s.State)
	case s.State == StepAway || s.State == StepThawing:
		return s, fmt.Errorf("%w: indexer %s is being restarted: wait until it is back, or the step has failed",
			admin.ErrRefused, s.Indexer)
	}
	return s.withState(StepSkipped, now, "%s", reason), nil
}

// Tasks returns the tasks that operators requested, oldest first. It appends a task for each drain and for the copies to each indexer,
// to show their progress.
func (ctl *Controller) Tasks(now time.Time) []Task {
	all := slices.Clone(ctl.Requested())
	members := ctl.Pool.Registry.Members(now)
	for _, d := range ctl.Requests.Current().Drains {
		all = append(all, drainTask(d, members))
	}
	for _, m := range members {
		all = append(all, copyTasks(m)...)
	}
	return all
}

func drainTask(d intents.Drain, members []pool.Seen) Task {
	t := Task{ID: string(TaskDrain) + "-" + d.Indexer.String(), Kind: TaskDrain, State: TaskRunning, Wish: d.Wish,
		Steps: []TaskStep{{Indexer: d.Indexer, State: StepRunning, Since: d.Since}}}
	if d.Paused {
		t.State = TaskPaused
	}
	if at := slices.IndexFunc(members, func(m pool.Seen) bool { return m.ID() == d.Indexer }); at >= 0 {
		m := members[at]
		s, owned := &t.Steps[0], m.Facts.Owned()
		s.Admin = m.Admin
		s.Text = fmt.Sprintf("the indexer still owns %s and stores older "+
			"content of %d more", text.Count(owned, "publisher"), m.Publishers()-owned)
		if m.Drain.Bytes > 0 {
			s.Text = "other indexers have " + m.Drain.String() + "; " + s.Text
		}
		if m.Leaving.Waiting != "" {
			s.Text += "; it waits for " + m.Leaving.Waiting
		}
		if m.Up && m.Publishers() == 0 {
			t.State, s.State = TaskDone, StepDone
		}
	}
	return t
}

// copyTasks returns a task for the progress of the copies to a member, if there are any.
func copyTasks(m pool.Seen) []Task {
	if m.Incoming.Since.IsZero() {
		return nil
	}
	step := TaskStep{Indexer: m.ID(), Admin: m.Admin, State: StepRunning, Since: m.Incoming.Since, Text: "copied " + m.Incoming.String()}
	return []Task{{ID: string(TaskFill) + "-" + m.ID().String(), Kind: TaskFill, State: TaskRunning, Steps: []TaskStep{step}}}
}
