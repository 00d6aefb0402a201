package wal

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

// Checkpoint creates dir and writes a durable copy of the log to it. The copy contains every frame appended before the
// call, and no frame appended after the call returns. Checkpoint closes the current segment, and hard-links the
// segments if the file system supports hard links.
//
// It can return ErrFailed, ErrClosed or a file system error. After an error, dir does not contain a valid log.
func (l *Log) Checkpoint(dir string) error {
	l.syncing.Lock()
	defer l.syncing.Unlock()
	segments, err := l.rotate()
	if err == nil {
		err = l.fs.MkdirAll(dir, 0o755)
	}
	for _, s := range segments {
		if err == nil {
			err = vfs.LinkOrCopy(l.fs, l.path(s.number), l.fs.PathJoin(dir, segmentName(s.number)))
		}
	}
	if err == nil {
		err = database.SyncDir(l.fs, dir)
	}
	if err != nil {
		return fmt.Errorf("checkpoint log to %s: %w", dir, err)
	}
	return nil
}
