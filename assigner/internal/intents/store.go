package intents

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/durable"
)

// Store keeps the operator's requests in a file or, without one, in memory. It is safe for
// concurrent use. Losing the file loses requests, never facts.
type Store struct {
	file string // empty: in memory only
	lost bool
	now  atomic.Pointer[Requests]

	mu      sync.Mutex // one change at a time; held while the file is written
	changed atomic.Pointer[chan struct{}]
	changes atomic.Uint64
}

// Open reads the file, if there is one. The first change makes a file that is
// absent. A file that cannot be read as a whole is an error: guessing at
// requests might empty the wrong indexer.
func Open(file string) (*Store, error) {
	s := &Store{file: file, lost: true}
	s.now.Store(new(Requests))
	s.changed.Store(new(make(chan struct{})))
	if file == "" {
		return s, nil
	}
	f, err := os.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Dir(file)); err != nil {
			return nil, fmt.Errorf("intents file: %w; make the directory first", err)
		}
		return s, nil
	}
	if err != nil {
		return nil, fmt.Errorf("intents file: %w", err)
	}
	defer f.Close()
	in, err := parse(f)
	if err != nil {
		return nil, fmt.Errorf("intents file %s: %w; correct the line, or move the file away: then all requests are forgotten and indexers keep what they have", file, err)
	}
	s.now.Store(&in)
	s.lost = false
	return s, nil
}

// Current are the requests in force. The caller does not change them.
func (s *Store) Current() Requests { return *s.now.Load() }

// Lost reports whether there was no file at the start. The assigner then takes earlier
// requests from the indexers, as far as these know them.
func (s *Store) Lost() bool { return s.lost }

// Kept reports whether requests outlive the process.
func (s *Store) Kept() bool { return s.file != "" }

// Changed is closed at the next change.
func (s *Store) Changed() <-chan struct{} { return *s.changed.Load() }

// Changes counts the changes since the start.
func (s *Store) Changes() uint64 { return s.changes.Load() }

// Change has f change the requests, on disk first. After an error, of f or of the disk,
// they are as before.
func (s *Store) Change(f func(*Requests) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	in := s.Current()
	if err := f(&in); err != nil {
		return err
	}
	if s.file != "" {
		if err := durable.Replace(s.file, in.text(), 0o600); err != nil {
			return fmt.Errorf("%w: the request cannot be kept, and is not in force: intents file: %w", admin.ErrUnavailable, err)
		}
	}
	s.now.Store(&in)
	s.changes.Add(1)
	close(*s.changed.Swap(new(make(chan struct{}))))
	return nil
}
