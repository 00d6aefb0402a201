package engine

import (
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// Condition describes the problems that the store currently knows about. Obtaining it does not read from disk.
type Condition struct {
	// Failed is nil if the store accepts writes. Otherwise it gives the cause, and wraps ErrFailed.
	Failed error
	// NoSpace is nil if there is enough free disk space for content. Otherwise it wraps ErrNoSpace.
	NoSpace error
	// LostShare is the fraction of multihashes whose postings may have been lost, as in Stats.
	LostShare float64
	// Corrupt is nil unless a read or a compaction has found a damaged file of the rows database since the store was opened
	// or last passed a check, or damage has kept the store from reopening after a failure.
	Corrupt error
	// DurableLag is the age of the oldest commit that is not durable.
	DurableLag time.Duration
	// Unreadable is nil unless a read has recently failed for a reason other than damage, such as too many open files.
	Unreadable error
}

// Condition returns the store's current problems. For a closed store, it normally returns the zero Condition.
func (c *Store) Condition() (now Condition) {
	now.NoSpace = c.s.Space.err()
	if corrupt := c.s.corrupt.Load(); corrupt != nil {
		now.Corrupt = *corrupt
	}
	err := c.s.Enter()
	if err != nil {
		c.s.lifecycle.RLock()
		now.Failed = c.s.down
		now.Unreadable = c.s.Disk.reads.recentFailure()
		c.s.lifecycle.RUnlock()
		return now
	}
	defer c.s.Exit()
	now.Failed = c.s.Disk.Err()
	now.Unreadable = c.s.Disk.reads.recentFailure()
	now.DurableLag = c.s.Syncer.lag()
	now.LostShare = c.s.Index.LostShare()
	return now
}

// noteDamagedRows sets Condition.Corrupt for a file of the rows database.
func (s *DB) noteDamagedRows(path string, cause error) {
	s.Metrics.backgroundErrors.Inc()
	err := fmt.Errorf("%s: %w", path, rows.ErrCorrupt)
	var errno syscall.Errno
	if errors.As(cause, &errno) {
		err = fmt.Errorf("%w: %w", err, errno)
	}
	if s.corrupt.Swap(&err) == nil { // every read reports it again
		s.Config.Logger.Error("database file is corrupt", "file", path, "err", cause.Error())
	}
}

// RecheckRows calls verify, which must read all rows from disk, and clears Condition.Corrupt if they are intact. A disk can
// recover from a read error, for example after it was reconnected.
func (s *DB) RecheckRows(verify func() (intact bool)) {
	before := s.corrupt.Load()
	if verify() {
		s.corrupt.CompareAndSwap(before, nil)
	}
}
