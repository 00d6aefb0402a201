package engine

import (
	"context"
	"errors"
	"time"

	"github.com/signpost-index/signpost/store/internal/wal"
)

// The log is truncated when it reaches Config.LogBytes, and when the store is nearly idle.
//
// In an idle store, the log can be much larger than the databases, because the log still contains content that has been
// removed. Emptying the log requires a flush of the index, which can lead to compactions that rewrite the whole index.
// The store therefore empties only a log that is a sizable share of its disk usage. This bounds the write
// amplification, no matter how slowly advertisements arrive.

const (
	// logSegments is the number of segments in a log that has reached Config.LogBytes. The log needs several segments,
	// because the active segment is never dropped.
	logSegments = 4

	// The store is considered idle if the log has grown by less than idleBytes within idleTime.
	idleTime  = 10 * time.Second
	idleBytes = 64 << 10
	// When the store is idle, the log is emptied if its size is at least smallLog bytes and at least 1/idleLogDivisor
	// of the store's disk usage.
	smallLog       = 1 << 20
	idleLogDivisor = 8
)

// TruncateLog flushes the row database and drops the prefix of the log that both databases have flushed. If force
// is true, it also flushes the index, so that the entire log becomes redundant.
func (s *DB) TruncateLog(ctx context.Context, force bool) error {
	s.truncation.Lock()
	defer s.truncation.Unlock()
	if force {
		loaded := s.Quota.loaded.Load()
		// Start a new segment, so that the current one can be dropped too.
		if s.Log.Size() >= smallLog {
			if err := s.Log.Rotate(); err != nil {
				return err
			}
		}
		// Log an empty frame of postings, so that the flush moves the index's flushed position to the end of the log.
		// Only frames of postings advance that position, and the log may end with frames of rows.
		if err := errors.Join(s.putLogged(0, make([]byte, 8), nil), s.Index.Flush(ctx)); err != nil {
			return err
		}
		s.Quota.loaded.Add(-loaded)
	}
	s.txMu.Lock()
	rows := s.Log.Next() // every batch below this position has been applied to the row database
	s.txMu.Unlock()
	if err := s.Rows.Flush(); err != nil {
		return err
	}
	if err := s.Disk.Err(); err != nil {
		return err
	}
	return s.Log.Drop(min(rows, wal.Pos(s.Index.Flushed())+1))
}

// idleDetector detects that the store is idle, by measuring the growth of the log in consecutive intervals of at least
// idleTime.
type idleDetector struct {
	since time.Time // start of the current interval
	next  wal.Pos   // end of the log at the start of the interval
}

// wasIdle reports whether the store was idle during a measurement interval that has just ended. logEnd is the current
// end of the log.
func (d *idleDetector) wasIdle(logEnd wal.Pos) bool {
	if time.Since(d.since) < idleTime {
		return false
	}
	rested := !d.since.IsZero() && logEnd-d.next < idleBytes
	d.since, d.next = time.Now(), logEnd
	return rested
}

// worthEmptying reports whether an idle store should empty a log of the given size. It returns false if the disk is
// nearly full: emptying the log requires a flush, and a flush that does not fit would stop the store.
func (s *DB) worthEmptying(size int64) bool {
	return size >= smallLog && size >= s.Bytes()/idleLogDivisor && s.Space.err() == nil && !s.Config.LeaveDamage
}

// newTruncationTask returns the background task that truncates the log.
func (s *DB) newTruncationTask() *Task {
	type state struct {
		next    wal.Pos
		flushed uint64
	}
	var seen state // end of the log and flushed position of the index at the last truncation
	var rest idleDetector
	return NewTask("cannot truncate the write-ahead log; will retry", func(ctx context.Context) error {
		size, now := s.Log.Size(), state{s.Log.Next(), s.Index.Flushed()}
		if rest.wasIdle(now.next) && s.worthEmptying(size) {
			return s.TruncateLog(ctx, true)
		}
		if size < s.Config.LogBytes || now == seen {
			return nil
		}
		seen = now
		return s.TruncateLog(ctx, size > 2*s.Config.LogBytes)
	})
}
