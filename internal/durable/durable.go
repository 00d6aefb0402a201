// Package durable writes small files that survive a power failure.
package durable

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Write makes a file with this content, or overwrites the one that is there. The
// content is on disk when it returns nil; the file's name is after [SyncDir].
func Write(path string, content []byte, perm fs.FileMode) error {
	_, err := Copy(path, bytes.NewReader(content), perm)
	return err
}

// Copy is Write of all that r has. It returns how many bytes that were.
func Copy(path string, r io.Reader, perm fs.FileMode) (int64, error) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, perm)
	if err != nil {
		return 0, err
	}
	n, err := io.Copy(f, r)
	if err == nil {
		err = f.Sync()
	}
	return n, errors.Join(err, f.Close())
}

// Replace gives a file new content. After a crash it has the old content or the new
// one, and the new one if Replace has returned nil. Calls for one file must not
// overlap.
func Replace(path string, content []byte, perm fs.FileMode) error {
	dir, name := filepath.Split(path)
	next := filepath.Join(dir, "."+name+".new")
	err := Write(next, content, perm)
	if err == nil {
		err = os.Rename(next, path)
	}
	if err != nil {
		_ = os.Remove(next) // if it stays, the next call overwrites it
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the names in a directory durable: new, changed and removed ones.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}

// maxJSON bounds what ReadJSON reads, bytes.
const maxJSON = 64 << 20

// ReadJSON reads what ReplaceJSON wrote. If there is no file, v stays as it is.
func ReadJSON(path string, v any) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, maxJSON))
	if err == nil {
		err = json.Unmarshal(b, v)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}

// ReplaceJSON is Replace with v as JSON, for its owner to read only.
func ReplaceJSON(path string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return Replace(path, append(b, '\n'), 0o600)
}

// ErrLocked: another process has the file.
var ErrLocked = errors.New("another process uses it")

// Lock takes a file for this process, and makes it if it is missing. The kernel gives the
// lock back when the file is closed, and when the process ends in any way.
func Lock(path string) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		_ = f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			return nil, ErrLocked
		}
		return nil, &os.PathError{Op: "lock", Path: path, Err: err}
	}
	return f, nil
}
