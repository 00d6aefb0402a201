package engine

// LockPatience is how long a directory that is in use is waited for.
const LockPatience = lockPatience

// Paused is closed when a failed store has stopped all writes.
func (s *DB) Paused() <-chan struct{} { return s.Disk.paused }

// ShortenLog has the task look at the log. It returns when an earlier call was served.
func (s *DB) ShortenLog() { s.tasks[len(s.tasks)-1].wake <- struct{}{} }

// LogLimit is how long the log may be before it is shortened.
func (s *DB) LogLimit() int64 { return s.Config.LogBytes }

// MeasureSpace looks at the free space now.
func (s *DB) MeasureSpace() { _ = s.Space.remeasure() }
