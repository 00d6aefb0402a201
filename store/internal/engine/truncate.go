package engine

import (
	"context"
	"errors"
	"time"

	"github.com/signpost-index/signpost/store/wal"
)

// The log is truncated when it reaches Config.LogBytes, and when the store is at rest.
//
// At rest, the log can be much larger than the databases, because it still holds content that has been removed.
// Emptying it requires a flush of the index, which can lead to compactions that rewrite the whole index. The store
// therefore empties only a log that is a sizable share of its disk usage. This bounds the bytes written for each
// byte logged, however slowly advertisements arrive.

const (
	// logSegments is the number of segments in a log that has reached Config.LogBytes. The log needs several,
	// because the active segment is never dropped.
	logSegments = 4

	// The store is at rest if the log has grown by less than restBytes in restTime.
	restTime  = 10 * time.Second
	restBytes = 64 << 10
	// At rest, the log is emptied if it has at least smallLog bytes, and is at least 1/restShare of the store.
	smallLog  = 1 << 20
	restShare = 8
)

// TruncateLog flushes the row database and drops the prefix of the log that both databases have flushed. If force
// is true, it also flushes the index, so that the entire log becomes redundant.
func (s *DB) TruncateLog(ctx context.Context, force bool) error {
	s.truncation.Lock()
	defer s.truncation.Unlock()
	if force {
		// Start a new segment, so that the current one can be dropped too.
		if s.Log.Size() >= smallLog {
			if err := s.Log.Rotate(); err != nil {
				return err
			}
		}
		// Log an empty frame of postings, so that the index's flushed position reaches the end of the log even
		// if only rows have changed.
		if err := errors.Join(s.putLogged(0, make([]byte, 8), nil), s.Index.Flush(ctx)); err != nil {
			return err
		}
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

// restDetector observes the growth of the log in consecutive intervals of at least restTime.
type restDetector struct {
	since time.Time // start of the current interval
	next  wal.Pos   // end of the log at that time
}

// rested reports whether an interval has just ended in which the store was at rest. next is the end of the log.
func (d *restDetector) rested(next wal.Pos) bool {
	if time.Since(d.since) < restTime {
		return false
	}
	rested := !d.since.IsZero() && next-d.next < restBytes
	d.since, d.next = time.Now(), next
	return rested
}

// worthEmptying reports whether a store at rest should empty a log of the given size. It should not if the disk is
// nearly full, because a flush that does not fit would stop the store.
func (s *DB) worthEmptying(size int64) bool {
	return size >= smallLog && size >= s.Bytes()/restShare && s.Space.err() == nil && !s.Config.LeaveDamage
}

// newTruncationTask returns the background task that truncates the log.
func (s *DB) newTruncationTask() *Task {
	type state struct {
		next    wal.Pos
		flushed uint64
	}
	var seen state // state at the last truncation
	var rest restDetector
	return NewTask("cannot truncate the write-ahead log; will retry", func(ctx context.Context) error {
		size, now := s.Log.Size(), state{s.Log.Next(), s.Index.Flushed()}
		if rest.rested(now.next) && s.worthEmptying(size) {
			return s.TruncateLog(ctx, true)
		}
		if size < s.Config.LogBytes || now == seen {
			return nil
		}
		seen = now
		return s.TruncateLog(ctx, size > 2*s.Config.LogBytes)
	})
}
