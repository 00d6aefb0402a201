package mirror

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"sync/atomic"

	"github.com/signpost-index/signpost/internal/base/durable"
)

// spool is the directory in which files are written before they become visible. It contains:
//
//	lock      locked by the Mirror that uses the directory
//	spool-*   files being written; deleted by Open
//	queued-*  complete files that wait for their upload; see queuedName
//	missed/   see Mirror.Missed
type spool struct {
	dir      string
	lock     *os.File
	maxBytes atomic.Int64
	used     atomic.Int64  // total size of the spool files
	made     atomic.Uint64 // number of files created; used to generate unique names
	log      *slog.Logger
}

const spoolPrefix = "spool-"

var isUnfinished = regexp.MustCompile(`^` + spoolPrefix + `[0-9]+$`).MatchString

// openSpool locks the directory and deletes unfinished files. It also returns the entries that it found.
func openSpool(dir string, maxBytes int64, log *slog.Logger) (*spool, []fs.DirEntry, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, nil, fmt.Errorf("spool: %w", err)
	}
	lock, err := durable.Lock(filepath.Join(dir, "lock"))
	if errors.Is(err, durable.ErrLocked) {
		return nil, nil, fmt.Errorf("spool %s: %w", dir, ErrLocked)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("spool: %w", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("spool: %w", err), lock.Close())
	}
	for _, e := range entries {
		if isUnfinished(e.Name()) {
			removeQuietly(log, filepath.Join(dir, e.Name()))
		}
	}
	s := &spool{dir: dir, lock: lock, log: log}
	s.maxBytes.Store(maxBytes)
	return s, entries, nil
}

// create creates an empty spool file.
func (s *spool) create() (*spoolFile, error) {
	name := fmt.Sprintf("%s%d", spoolPrefix, s.made.Add(1))
	f, err := os.OpenFile(filepath.Join(s.dir, name), os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return nil, err
	}
	return &spoolFile{s: s, f: f, path: f.Name()}, nil
}

// spoolFile is one file being written.
type spoolFile struct {
	s         *spool
	f         *os.File // nil once the file is queued
	path      string
	sizeBytes int64
}

// Write appends p to the file. If that would exceed the spool's size limit, it writes nothing and returns ErrSpoolFull.
func (f *spoolFile) Write(p []byte) (int, error) {
	n := int64(len(p))
	if f.s.used.Add(n) > f.s.maxBytes.Load() {
		f.s.used.Add(-n)
		return 0, ErrSpoolFull
	}
	f.sizeBytes += n
	return f.f.Write(p)
}

// chargeBlocks sets the file's share of the spool's size limit to the disk space that a file of the given size occupies.
func (f *spoolFile) chargeBlocks(sizeBytes int64) {
	const block = 4096
	sizeBytes = (sizeBytes + block - 1) / block * block
	f.s.used.Add(sizeBytes - f.sizeBytes)
	f.sizeBytes = sizeBytes
}

// sync syncs the file, which may be closed.
func (f *spoolFile) sync() error { return durable.SyncDir(f.path) }

// moveTo syncs and closes the file, and then moves it into the mirror under the given name.
func (f *spoolFile) moveTo(ctx context.Context, to files, name string) error {
	if err := errors.Join(f.f.Sync(), f.f.Close()); err != nil {
		return err
	}
	return to.Move(ctx, f.f.Name(), name)
}

// release deletes the file unless it has been moved, and frees its share of the spool's size limit.
func (f *spoolFile) release() {
	f.f.Close() // may already be closed
	removeQuietly(f.s.log, f.path)
	f.s.used.Add(-f.sizeBytes)
}
