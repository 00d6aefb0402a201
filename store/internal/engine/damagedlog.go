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
	"github.com/signpost-index/signpost/store/wal"
)

const (
	logDir = "log"
	newLog = ".new" // suffix of a log that is not yet in the place of the damaged one
	// idBytes is less than a new record ID takes in the log: its row alone has a key of 9 bytes.
	idBytes = 16
)

// damagedLog is the log of a store that SalvageLog opens.
type damagedLog struct {
	rows wal.Pos // of the last frame of rows that the databases have
}

// SalvageLog replaces the damaged log of a store that is not open. Before it has setAside move the
// damaged one away, the tables get all changes up to the damage, and those behind it if no change
// of rows is missing in between. If the rows then have changes that may have come after lost
// postings, the index remembers that postings are lost. After an error SalvageLog can be repeated.
func SalvageLog(ctx context.Context, cfg Config, setAside func() error) error {
	cfg.LogBytes = math.MaxInt64 // it is not shortened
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

// replayDamaged is replay for a damaged log. It ends where a change of rows is missing.
func (s *DB) replayDamaged(fn func(pos wal.Pos, kind byte, payload []byte) error) error {
	seq := uint64(0) // of the last frame of rows
	cfg := s.logConfig()
	cfg.Dir = s.Disk.PathJoin(s.Config.Dir, logDir)
	err := wal.Salvage(cfg, func(pos wal.Pos, kind byte, payload []byte) error {
		switch {
		case kind == wal.KindHole:
			return s.lostBefore(pos, seq)
		case kind == KindRows && len(payload) >= 8:
			next := binary.BigEndian.Uint64(payload)
			if next > s.RowSeq+1 {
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
		err = s.lostBefore(math.MaxInt64, seq)
	}
	return inPart("log", err)
}

// lostBefore marks postings as lost if two things hold: the index may lack postings that stood in the
// log before pos, and the rows have changes after seq, which came later than these postings.
func (s *DB) lostBefore(pos wal.Pos, seq uint64) error {
	if s.Index == nil || s.RowSeq <= seq || uint64(pos) <= s.Index.Flushed()+1 || s.Index.LostShare() == 1 {
		return nil
	}
	return s.Index.MarkLost()
}

// flushSalvaged writes all to tables, and returns where the next log begins.
func (s *DB) flushSalvaged(ctx context.Context) (next wal.Pos, err error) {
	if err := s.Index.Flush(ctx); err != nil {
		return 0, fmt.Errorf("flush postings: %w", err)
	}
	next = wal.Pos(s.Index.Flushed() + 1)
	// The index may have postings of records that the rows do not know: their IDs must not be
	// used again.
	id := s.ids.reserved
	if next > s.damaged.rows {
		id += uint64(next-s.damaged.rows)/idBytes + idBlock
	}
	if err := s.Rows.Set([]byte(rows.KeyNextID), binary.BigEndian.AppendUint64(nil, id), pebble.NoSync); err != nil {
		return 0, err
	}
	return next, errors.Join(s.Rows.Flush(), s.Disk.Err())
}
