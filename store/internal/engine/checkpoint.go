package engine

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/signpost-index/signpost/store/internal/database"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Checkpoint writes a consistent copy of the store to dir, which must not exist but whose parent must. The copy is
// equivalent to the state after a crash during the call, and contains all commits made before the call. The copy does
// not contain Config.Secret, and must be opened with the same secret as the original.
//
// The store remains usable during the call. Files are hard-linked if possible, so a copy on the same file
// system needs little space until the originals are replaced. After an error, the caller must remove dir.
func (c *Store) Checkpoint(dir string) error {
	return c.s.Write("checkpoint store to "+dir, nil, func() error { return c.s.checkpoint(dir) })
}

// checkpoint copies the store to dir. It copies the log last, and blocks log truncation while it runs. The copied log
// therefore contains every change that is missing from the copied databases.
func (s *DB) checkpoint(dir string) error {
	disk := s.Disk
	if _, err := disk.Stat(dir); err == nil {
		return fmt.Errorf("%w: already exists", rows.ErrInvalid)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	s.truncation.Lock()
	defer s.truncation.Unlock()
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
	// The format file is written last, and marks the copy as complete.
	if err := WriteFormat(disk, dir, s.Config.Format()); err != nil {
		return err
	}
	return errors.Join(database.SyncDir(disk, disk.PathDir(dir)), disk.Err())
}
