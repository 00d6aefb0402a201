package engine

import (
	"bytes"
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/signpost-index/signpost/store/internal/database"
)

// Deleting a row only adds a marker to the database. Pebble frees the space when it compacts the marker into the row's table, which
// takes further writes. A store that is idle or frozen may never see enough of them.

// compactionPartBytes is the size of the tables in the bottom level that one step of CompactRows rewrites.
const compactionPartBytes = 128 << 20

// RowsBytes returns the size of the row database, without the files that await deletion.
func (s *DB) RowsBytes() int64 { return database.LiveBytes(s.Rows.Metrics()) }

// HasRoomToCompact reports whether the disk has the free space that CompactRows needs. A write that does not fit would stop the store.
func (s *DB) HasRoomToCompact() bool {
	usage, err := s.Config.FS.GetDiskUsage(s.Config.Dir)
	return err != nil || usage.AvailBytes >= uint64(compactionBytes(s.RowsBytes()))
}

// EmptyLog flushes both databases and drops the whole log, however small it is.
func (s *DB) EmptyLog(ctx context.Context) error {
	if err := s.Log.Rotate(); err != nil {
		return err
	}
	return s.TruncateLog(ctx, true)
}

// CompactRows frees the space of the deleted rows whose keys are between start and end. It rewrites that range in parts, so the free
// space that it needs does not depend on the size of the store.
func (s *DB) CompactRows(ctx context.Context, start, end []byte) error {
	// A compaction keeps the rows that a snapshot can see. The sync replaces the snapshot of the durable state.
	if err := s.Syncer.Sync(); err != nil {
		return err
	}
	levels, err := s.Rows.SSTables(pebble.WithKeyRangeFilter(start, end))
	if err != nil {
		return err
	}
	var partBytes uint64
	for _, table := range levels[len(levels)-1] {
		partBytes += table.Size
		last := table.Largest.UserKey
		if partBytes < compactionPartBytes || bytes.Compare(last, start) <= 0 || bytes.Compare(last, end) >= 0 {
			continue
		}
		if err := errors.Join(s.Rows.Compact(ctx, start, last, false), s.Disk.Err()); err != nil {
			return err
		}
		start, partBytes = append(bytes.Clone(last), 0), 0
	}
	return errors.Join(s.Rows.Compact(ctx, start, end, false), s.Disk.Err())
}
