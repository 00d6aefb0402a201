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

// Write creates or overwrites a file and syncs its content. It is not atomic. The directory entry of a new file is
// durable only after [SyncDir].
func Write(path string, content []byte, perm fs.FileMode) error {
	_, err := Copy(path, bytes.NewReader(content), perm)
	return err
}

// Copy is like [Write], but takes the content from r. It returns the number of bytes written.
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

// Replace atomically replaces the content of a file. After a crash, the file has either the old or the new content. The
// new content is durable once Replace returns nil. Replace must not be called concurrently for the same file.
func Replace(path string, content []byte, perm fs.FileMode) error {
	dir, name := filepath.Split(path)
	next := filepath.Join(dir, "."+name+".new")
	_ = unix.Unlink(next) // a leftover may be a link to another file
	err := Write(next, content, perm)
	if err == nil {
		err = os.Rename(next, path)
	}
	if err != nil {
		_ = os.Remove(next) // if this fails, the next call overwrites the file
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the creation, renaming and removal of entries in dir durable.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err = d.Sync(); errors.Is(err, unix.EINVAL) || errors.Is(err, errors.ErrUnsupported) {
		err = nil // network shares leave this to their server
	}
	return errors.Join(err, d.Close())
}

// IsUnsupported reports whether a link has failed only because the file system does not offer it.
func IsUnsupported(err error) bool {
	return errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EPERM) || errors.Is(err, unix.EXDEV)
}

// maxJSON is the maximum number of bytes that ReadJSON reads.
const maxJSON = 64 << 20

// ReadJSON decodes a JSON file into v. If the file does not exist, it leaves v unchanged and returns nil.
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

// CheckOwnJSON returns an error if path belongs to another program, and so must not be replaced or removed. That is the
// case for a directory, and for valid JSON without the given field. A missing or corrupt file passes the check.
func CheckOwnJSON(path, field string) error {
	var content any
	err := ReadJSON(path, &content)
	object, _ := content.(map[string]any)
	if _, ok := object[field]; errors.Is(err, unix.EISDIR) || content != nil && !ok {
		return fmt.Errorf("%s was not written by Signpost: move it away, or use another directory", path)
	}
	return nil
}

// ReplaceJSON is like [Replace], but writes v as JSON, to a file that only its owner can access.
func ReplaceJSON(path string, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return Replace(path, append(b, '\n'), 0o600)
}

// ErrLocked is returned by Lock if another process holds the lock.
var ErrLocked = errors.New("another process is using it")

// Lock acquires an exclusive lock on a file without blocking, and creates the file if necessary. The kernel releases
// the lock when the file is closed or the process exits for any reason.
func Lock(path string) (*os.File, error) {
	return lock(path, os.O_CREATE|os.O_RDWR)
}

// LockDir is like [Lock] for an existing directory.
func LockDir(path string) (*os.File, error) { return lock(path, os.O_RDONLY) }

func lock(path string, flags int) (*os.File, error) {
	f, err := os.OpenFile(path, flags, 0o600)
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
