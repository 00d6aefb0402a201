package intents

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"time"

	"github.com/signpost-index/signpost/internal/base/wait"
)

// This file lets a Store with Config.Replicated work despite a failing disk.

// saveRetry is the interval between attempts to write the files after a failure.
const saveRetry = 2 * time.Second

// isTruncated reports whether an intents file ends within a line or within its header. It must not be mistaken for a manual edit,
// which would delete the missing intents from the whole pool.
func isTruncated(content []byte) bool {
	header := bytes.TrimSpace(Requests{}.text())
	return !bytes.HasSuffix(content, []byte("\n")) || bytes.HasPrefix(header, content)
}

// setAside keeps unreadable files for inspection.
func (s *Store) setAside(cause error) {
	const suffix = ".damaged"
	s.cfg.Logger.Error("cannot read the intents file; restoring the intents from the indexers", "file", s.cfg.File+suffix, "err", cause)
	for _, file := range []string{s.cfg.File, s.cfg.File + versionsSuffix} {
		_ = os.Rename(file, file+suffix) // if this fails, the next write replaces the file
	}
}

// tryWrite writes the files, and records the result for Unsaved. The caller holds mu.
func (s *Store) tryWrite(next *state) {
	err := os.MkdirAll(filepath.Dir(s.cfg.File), 0o700)
	if err == nil {
		err = s.write(next)
	}
	s.unsaved.Store(&err)
}

// Unsaved returns the reason why the files lack changes that are in effect, or nil.
func (s *Store) Unsaved() error {
	if err := s.unsaved.Load(); err != nil {
		return *err
	}
	return nil
}

// Run retries failed writes until ctx ends.
func (s *Store) Run(ctx context.Context) error {
	for s.cfg.Replicated && wait.For(ctx, saveRetry) {
		if s.Unsaved() != nil {
			s.mu.Lock()
			s.tryWrite(s.now.Load())
			s.mu.Unlock()
		}
	}
	return nil
}
