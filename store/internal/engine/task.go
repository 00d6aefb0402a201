package engine

import (
	"context"
	"time"
)

// Task is background work of the layers above the engine. A task runs in each life after each
// sync, and when Soon wakes the task. After a failure it waits for taskRetry.
type Task struct {
	wake
	run     func(context.Context) error
	failure string // the log message when run fails
}

const taskRetry = time.Minute

// NewTask makes a task for Open. failure is the log message when run fails.
func NewTask(failure string, run func(context.Context) error) *Task {
	return &Task{wake: make(wake, 1), run: run, failure: failure}
}

// wake is what background work waits for. Its capacity is 1.
type wake chan struct{}

// Soon has the work run without waiting for its time.
func (w wake) Soon() {
	select {
	case w <- struct{}{}:
	default:
	}
}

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
