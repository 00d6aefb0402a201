package engine

// LockPatience is how long opening a store waits for a locked directory.
const LockPatience = lockPatience

// Paused returns a channel that is closed when a failed store has stopped all writes.
func (s *DB) Paused() <-chan struct{} { return s.Disk.paused }

// ShortenLog wakes the task that truncates the log. It blocks until the task has received the previous wake-up.
func (s *DB) ShortenLog() { s.tasks[len(s.tasks)-1].wake <- struct{}{} }

// LogLimit returns the size above which the log is truncated.
func (s *DB) LogLimit() int64 { return s.Config.LogBytes }

// MeasureSpace measures the free disk space immediately.
func (s *DB) MeasureSpace() { _ = s.Space.remeasure() }
