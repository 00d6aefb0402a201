package engine

import (
	"context"
	"time"

	"github.com/signpost-index/signpost/internal/wait"
)

// Task is background work of the layers above the engine. A task runs in each life after each
// sync, and when Soon wakes the task. After a failure it waits for taskRetry.
type Task struct {
	wake    chan struct{}
	run     func(context.Context) error
	failure string // the log message when run fails
}

const taskRetry = time.Minute

// NewTask makes a task for Open. failure is the log message when run fails.
func NewTask(failure string, run func(context.Context) error) *Task {
	return &Task{wake: make(chan struct{}, 1), run: run, failure: failure}
}

// Soon has the task run without waiting for a sync.
func (t *Task) Soon() { wait.Wake(t.wake) }

// perform runs a task whenever it is woken, until ctx ends.
func (s *DB) perform(ctx context.Context, t *Task) {
	var failed time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.wake:
		}
		if time.Since(failed) < taskRetry || s.Disk.Err() != nil {
			continue
		}
		if err := t.run(ctx); err != nil && ctx.Err() == nil && s.Disk.Err() == nil {
			failed = time.Now()
			s.Metrics.backgroundErrors.Inc()
			s.Config.Logger.Warn(t.failure, "in", taskRetry, "err", err)
		}
	}
}
