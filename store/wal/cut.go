package wal

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

// Cut truncates a corrupt log to the segments before the corruption. The log must not be open. Cut moves the other
// segments to the given directory, which must exist, and returns their names. It returns nil if neither Open nor Replay
// finds corruption. If no segment remains, the log restarts at position 1.
//
// It can return ErrNewerFormat or a file system error.
//
// Deprecated: use Salvage, which also reads the intact frames in and after a corrupt segment.
func Cut(cfg Config, aside string) (changed []string, err error) {
	l := newLog(cfg)
	for {
		whole, err := Open(cfg)
		if err == nil {
			err = errors.Join(whole.Replay(0, func(Pos, byte, []byte) error { return nil }), whole.Close())
		}
		if !errors.Is(err, ErrCorrupt) {
			return changed, err
		}
		numbers, err := l.list()
		if err != nil {
			return changed, fmt.Errorf("cut log %s: %w", cfg.Dir, err)
		}
		// Remove segments from newest to oldest. If Cut is interrupted, the remaining segments are then still
		// consecutive, and the next call finds the corruption again and continues.
		last := numbers[len(numbers)-1]
		err = vfs.LinkOrCopy(l.fs, l.path(last), l.fs.PathJoin(aside, segmentName(last)))
		if err == nil {
			err = errors.Join(database.SyncDir(l.fs, aside), l.fs.Remove(l.path(last)), database.SyncDir(l.fs, cfg.Dir))
		}
		if err != nil {
			return changed, fmt.Errorf("cut log %s: %w", cfg.Dir, err)
		}
		changed = append(changed, segmentName(last))
	}
}
