package wal

import (
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

// Cut shortens a log that is not open, and that Open or Replay calls corrupt, to the segments before
// the damage. It moves the others to aside, which must exist, and returns their names; nil if there
// is no damage. What is left may be nothing at all, and then the log begins at position 1.
//
// Errors: ErrNewerFormat, that of the file system.
//
// Deprecated: use Salvage, which also reads what stands beside and behind the damage.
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
		// The last goes first: whenever it is interrupted, what is left is a log with the same damage.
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
