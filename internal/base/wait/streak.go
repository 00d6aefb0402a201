package wait

import (
	"log/slog"
	"sync/atomic"
)

// Streak tracks consecutive failures of an operation that is retried, so that the log reports the change of state and
// not every retry. The zero value has no failures. It is safe for concurrent use.
type Streak struct {
	failures atomic.Int64
}

// Fail records a failure and returns the level at which to log it. That is the given level for the first failure of a
// streak, and debug for later failures.
func (s *Streak) Fail(first slog.Level) slog.Level {
	if s.failures.Add(1) > 1 {
		return slog.LevelDebug
	}
	return first
}

// End records a success and returns the number of failures that preceded it.
func (s *Streak) End() int {
	return int(s.failures.Swap(0))
}

// Level records the outcome of an attempt. If err is not nil, it returns the level at which to log it, like Fail.
func (s *Streak) Level(err error, first slog.Level) slog.Level {
	if err == nil {
		s.End()
		return slog.LevelDebug
	}
	return s.Fail(first)
}
