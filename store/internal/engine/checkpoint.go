package engine

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Checkpoint writes a copy of the store to dir, which must not exist, while its parent
// must. The copy is what a crash during the call would have left, with all commits
// before the call. Open opens it, with the same secret, which is not in it. Everything
// goes on meanwhile. Files are linked where the file system can, so a copy on the same
// one costs little until the originals are replaced. After an error the caller has to
// remove dir.
func (c *Store) Checkpoint(dir string) error {
	return c.s.Write("checkpoint store to "+dir, nil, func() error { return c.s.checkpoint(dir) })
}

// checkpoint copies the log last, and keeps the log from being shortened: so its
// copy has every change that the copies of the databases lack.
func (s *DB) checkpoint(dir string) error {
	disk := s.Disk
	if _, err := disk.Stat(dir); err == nil {
		return fmt.Errorf("%w: exists already", rows.ErrInvalid)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.Tidying.Lock()
	defer s.Tidying.Unlock()
	if err := disk.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := s.Rows.Checkpoint(disk.PathJoin(dir, "rows")); err != nil {
		return err
	}
	if err := s.Index.Checkpoint(disk.PathJoin(dir, "postings")); err != nil {
		return err
	}
	if err := s.Log.Checkpoint(disk.PathJoin(dir, "log")); err != nil {
		return err
	}
	// With the format number the copy is complete.
	if err := WriteFormat(disk, dir); err != nil {
		return err
	}
	return errors.Join(database.SyncDir(disk, disk.PathDir(dir)), disk.Err())
}
