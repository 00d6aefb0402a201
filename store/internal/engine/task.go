package engine

import (
	"context"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// Task is a background job that the engine runs while the store is open. It runs after every SyncEvery interval or
// SyncBytes of writes, and when the Soon method is called. After an error, it does not run again for taskRetry.
type Task struct {
	wake    chan struct{}
	run     func(context.Context) error
	failure string // the log message when run fails
}

const taskRetry = time.Minute

// NewTask returns a task to pass to Open. failure is the message to log when run returns an error.
func NewTask(failure string, run func(context.Context) error) *Task {
	return &Task{wake: make(chan struct{}, 1), run: run, failure: failure}
}

// Soon wakes the task without waiting for its next turn.
func (t *Task) Soon() { wait.Wake(t.wake) }

// runTask runs a task each time it is woken, until ctx is done.
func (s *DB) runTask(ctx context.Context, t *Task) {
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
