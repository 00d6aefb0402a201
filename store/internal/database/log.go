package database

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Logger passes Pebble's own messages on. Fatalf is for failures that Pebble cannot go on after.
// Failed writes do not come here: the engine's Disk hides them.
type Logger struct{ Log *slog.Logger }

func (l Logger) Infof(format string, args ...any) {
	l.Log.Debug("database", "text", fmt.Sprintf(format, args...))
}

func (l Logger) Errorf(format string, args ...any) {
	l.Log.Warn("database", "err", fmt.Sprintf(format, args...))
}

func (l Logger) Fatalf(format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	l.Log.Error("database cannot go on", "err", text)
	panic("store: " + text)
}

// MakeDir makes a directory, and makes its name durable, and the names of all above it: one of
// them may be new, or left unsynced by a process that ended right here. MakeDir passes over
// a parent that it cannot open or sync: this process did not make that one.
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

// WriteFile writes a file and syncs it. The file's name is durable only after SyncDir.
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

// SyncDir makes names in a directory durable.
func SyncDir(fs vfs.FS, dir string) error {
	d, err := fs.OpenDir(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
