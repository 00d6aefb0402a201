package mirror

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/signpost-index/signpost/internal/durable"
)

// spool is the directory where files are written before they become visible.
//
//	lock      held by the Mirror that has the directory
//	spool-*   one file being written; emptied at Open
type spool struct {
	dir      string
	lock     *os.File
	maxBytes int64
	used     atomic.Int64  // bytes of all spool files; ≤ maxBytes
	made     atomic.Uint64 // files so far; no name is used twice
	log      *slog.Logger
}

const spoolPrefix = "spool-"

func openSpool(dir string, maxBytes int64, log *slog.Logger) (*spool, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("spool: %w", err)
	}
	lock, err := durable.Lock(filepath.Join(dir, "lock"))
	if errors.Is(err, durable.ErrLocked) {
		return nil, fmt.Errorf("spool %s: %w", dir, ErrLocked)
	}
	if err != nil {
		return nil, fmt.Errorf("spool: %w", err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("spool: %w", err), lock.Close())
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), spoolPrefix) {
			removeQuietly(log, filepath.Join(dir, e.Name()))
		}
	}
	return &spool{dir: dir, lock: lock, maxBytes: maxBytes, log: log}, nil
}

// create makes an empty spool file.
func (s *spool) create() (*spoolFile, error) {
	name := fmt.Sprintf("%s%d", spoolPrefix, s.made.Add(1))
	f, err := os.OpenFile(filepath.Join(s.dir, name), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o644)
	if err != nil {
		return nil, err
	}
	return &spoolFile{s: s, f: f}, nil
}

// spoolFile is one file being written.
type spoolFile struct {
	s         *spool
	f         *os.File
	sizeBytes int64
}

// Write appends p, or nothing and ErrSpoolFull.
func (f *spoolFile) Write(p []byte) (int, error) {
	n := int64(len(p))
	if f.s.used.Add(n) > f.s.maxBytes {
		f.s.used.Add(-n)
		return 0, ErrSpoolFull
	}
	f.sizeBytes += n
	return f.f.Write(p)
}

// moveTo makes the content durable, and then a file of the mirror.
func (f *spoolFile) moveTo(ctx context.Context, to files, name string) error {
	if err := errors.Join(f.f.Sync(), f.f.Close()); err != nil {
		return err
	}
	return to.Move(ctx, f.f.Name(), name)
}

// release removes the file unless it was moved away, and gives its bytes back.
func (f *spoolFile) release() {
	f.f.Close() // perhaps for the second time
	removeQuietly(f.s.log, f.f.Name())
	f.s.used.Add(-f.sizeBytes)
}
