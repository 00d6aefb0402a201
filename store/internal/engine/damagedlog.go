package engine

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/wal"
)

const (
	logDir = "log"
	newLog = ".new" // suffix of the new log's directory, until the new log replaces the damaged log
	// minLogBytesPerID is a lower bound on the bytes that are logged when a record ID is allocated. The key of the
	// record's row alone is 9 bytes.
	minLogBytesPerID = 16
)

// damagedLog is the extra state of a store that SalvageLog has opened.
type damagedLog struct {
	rows wal.Pos // log position of the last batch of rows that was recovered
}

// SalvageLog replaces the damaged log of a store that is not open. It replays the log and flushes the result to
// sstables, calls setAside to move the damaged log away, and installs an empty log. It can be retried after an
// error.
//
// Replay continues past a damaged section as long as no batch of rows is missing. The damaged section may have
// contained postings. If recovered rows are newer than that section, they may refer to those postings, so the index is
// marked as having lost postings.
func SalvageLog(ctx context.Context, cfg Config, setAside func() error) error {
	cfg.LogBytes = math.MaxInt64 // disable log truncation
	s := New(cfg)
	s.damaged = &damagedLog{}
	fs, log := s.Config.FS, s.Config.FS.PathJoin(s.Config.Dir, logDir)
	if err := fs.RemoveAll(log + newLog); err != nil {
		return err
	}
	if err := s.Open(func() error { return nil }); err != nil {
		return err
	}
	next, err := s.flushSalvaged(ctx)
	if err = errors.Join(err, s.Close()); err != nil {
		return err
	}
	if err := wal.Begin(wal.Config{FS: fs, Dir: log + newLog}, next); err != nil {
		return err
	}
	if err := setAside(); err != nil {
		return err
	}
	return errors.Join(fs.Rename(log+newLog, log), database.SyncDir(fs, s.Config.Dir))
}

// replayDamaged replays a damaged log. It stops at the first gap in the sequence of row batches.
func (s *DB) replayDamaged(fn func(pos wal.Pos, kind byte, payload []byte) error) error {
	seq := uint64(0) // sequence number of the last batch of rows
	cfg := s.logConfig()
	cfg.Dir = s.Disk.PathJoin(s.Config.Dir, logDir)
	err := wal.Salvage(cfg, func(pos wal.Pos, kind byte, payload []byte) error {
		switch {
		case kind == wal.KindHole:
			return s.handleLogGap(pos, seq)
		case kind == KindRows && len(payload) >= 8:
			next := binary.BigEndian.Uint64(payload)
			if next > s.rowSeq+1 {
				return ErrStop
			}
			seq, s.damaged.rows = next, pos
		}
		return fn(pos, kind, payload)
	})
	if errors.Is(err, ErrStop) {
		return nil
	}
	if err == nil {
		err = s.handleLogGap(math.MaxInt64, seq)
	}
	return inPart("log", err)
}

// handleLogGap handles a gap in the log. The gap ends at position pos, and seq is the last batch of rows before the
// gap. handleLogGap marks postings as lost if both of these are true:
//
//   - The index had not flushed everything before pos, so postings in the gap may be missing.
//   - The row database contains batches newer than seq, which may refer to those postings.
func (s *DB) handleLogGap(pos wal.Pos, seq uint64) error {
	if s.Index == nil || s.rowSeq <= seq || uint64(pos) <= s.Index.Flushed()+1 || s.Index.LostShare() == 1 {
		return nil
	}
	return s.Index.MarkLost()
}

// flushSalvaged flushes both databases to sstables, and returns the position at which the new log starts.
func (s *DB) flushSalvaged(ctx context.Context) (next wal.Pos, err error) {
	if err := s.Index.Flush(ctx); err != nil {
		return 0, fmt.Errorf("flush postings: %w", err)
	}
	next = wal.Pos(s.Index.Flushed() + 1)
	// The index may contain postings for records whose rows were lost. Advance the ID allocator far enough that the IDs
	// of those records are never reused.
	id := s.ids.reserved
	if next > s.damaged.rows {
		id += uint64(next-s.damaged.rows)/minLogBytesPerID + idBlock
	}
	if err := s.Rows.Set([]byte(rows.KeyNextID), binary.BigEndian.AppendUint64(nil, id), pebble.NoSync); err != nil {
		return 0, err
	}
	return next, errors.Join(s.Rows.Flush(), s.Disk.Err())
}
