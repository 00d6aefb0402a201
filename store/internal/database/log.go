package database

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Logger forwards Pebble's log messages to slog. Pebble calls Fatalf for unrecoverable failures. Write errors
// never reach Fatalf, because engine.Disk hides them from Pebble.
type Logger struct{ Log *slog.Logger }

func (l Logger) Infof(format string, args ...any) {
	l.Log.Debug("database", "text", fmt.Sprintf(format, args...))
}

func (l Logger) Errorf(format string, args ...any) {
	l.Log.Warn("database", "err", fmt.Sprintf(format, args...))
}

func (l Logger) Fatalf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	l.Log.Error("fatal database error", "err", text)
	panic("store: " + text)
}

// MakeDir creates a directory and syncs all of its ancestors, so that its path is durable. Any ancestor may be new, or
// may have been created by a process that crashed before the sync. MakeDir skips ancestors that are read-only,
// inaccessible or do not support syncing, because this process cannot have created entries in them.
func MakeDir(fs vfs.FS, dir string) error {
	err := fs.MkdirAll(dir, 0o755)
	if errors.Is(err, syscall.EROFS) {
		_, err = fs.Stat(dir)
		return err
	}
	if err != nil {
		return err
	}
	for dir != fs.PathDir(dir) {
		dir = fs.PathDir(dir)
		err := SyncDir(fs, dir)
		if err != nil && !errors.Is(err, os.ErrPermission) && !errors.Is(err, syscall.EINVAL) && !errors.Is(err, syscall.EROFS) {
			return err
		}
	}
	return nil
}

// WriteFile writes and syncs a file. The caller must call SyncDir to make the directory entry durable.
func WriteFile(fs vfs.FS, name string, content []byte) error {
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if _, err = f.Write(content); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// SyncDir makes the entries of a directory durable.
func SyncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
