package engine

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/signpost-index/signpost/store/internal/database"
)

// readFailureWindow is how long a failed read is reported. It exceeds the delay after which background work retries.
const readFailureWindow = 90 * time.Second

// readWatch is a file system that classifies failed reads, so that lookups, ingest, compactions and the scrub need not.
//
//   - An unreadable or truncated sstable returns a corruption error. Pebble then treats it like a wrong checksum: it notifies
//     the event listener, and delays compactions of the file.
//   - Errors that are not damage are remembered for Condition.Unreadable.
type readWatch struct {
	vfs.FS
	last atomic.Pointer[readFailure]
}

type readFailure struct {
	err error
	at  time.Time
}

// recentFailure returns the last error within readFailureWindow that was not damage, or nil.
func (w *readWatch) recentFailure() error {
	if last := w.last.Load(); last != nil && time.Since(last.at) < readFailureWindow {
		return last.err
	}
	return nil
}

// classify notes the result of a read from the named file, and returns the error for the caller.
func (w *readWatch) classify(name string, err error) error {
	switch {
	case err == nil:
	case errors.Is(err, io.EOF) || database.IsUnreadable(err):
		if strings.HasSuffix(name, ".sst") { // readers of tables know their size, so they never read beyond the end
			return fmt.Errorf("%w: %w", pebble.ErrCorruption, err)
		}
	case !database.IsDamage(err):
		w.last.Store(&readFailure{err, time.Now()})
	}
	return err
}

func (w *readWatch) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := w.FS.Open(name, opts...)
	if err != nil {
		return nil, w.classify(name, err)
	}
	return &watchedFile{File: file, watch: w, name: name}, nil
}

func (w *readWatch) List(dir string) ([]string, error) {
	names, err := w.FS.List(dir)
	return names, w.classify(dir, err)
}

func (w *readWatch) Stat(name string) (vfs.FileInfo, error) {
	info, err := w.FS.Stat(name)
	return info, w.classify(name, err)
}

func (w *readWatch) Unwrap() vfs.FS { return w.FS }

type watchedFile struct {
	vfs.File
	watch *readWatch
	name  string
}

func (f *watchedFile) Read(b []byte) (int, error) {
	n, err := f.File.Read(b)
	if errors.Is(err, io.EOF) {
		return n, err
	}
	return n, f.watch.classify(f.name, err)
}

func (f *watchedFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if n == len(b) {
		return n, err
	}
	return n, f.watch.classify(f.name, err)
}

func (f *watchedFile) Stat() (vfs.FileInfo, error) {
	info, err := f.File.Stat()
	return info, f.watch.classify(f.name, err)
}
