package members

import (
	"errors"
	"slices"
	"sync"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/base/filestamp"
)

// File reloads a pool file when it changes. It is safe for concurrent use.
type File struct {
	Path string
	// FindOnly accepts lines that give only the address of the find API, which is all that a frontend needs.
	FindOnly bool
	// Use applies the lines of the file to the pool. If it returns an error, it must leave the pool unchanged.
	Use func([]admin.PoolLine) error
	// MayBeEmpty reports whether a file without members is currently acceptable. If it is nil, such a file is an error.
	MayBeEmpty func() bool
	// Note is the callback for events. It is called after each successful reload, and once for each new error.
	Note func(text string, err error)

	mu     sync.Mutex // guards the fields below
	looks  filestamp.Looks
	tokens []string // token files that the pool file refers to
	stale  string   // the error of the last read, or "" if it succeeded
}

// Read reads the file and applies it.
func (f *File) Read() error {
	stamp := filestamp.Stamp{}.And(f.Path) // stat before reading, so that a concurrent change is not missed
	read := admin.ReadPoolLines
	if f.FindOnly {
		read = admin.ReadFrontendPoolLines
	}
	lines, err := read(f.Path)
	if errors.Is(err, admin.ErrNotFound) && f.MayBeEmpty != nil && f.MayBeEmpty() {
		err = nil
	}
	f.mu.Lock()
	if err == nil {
		f.tokens = nil
		for _, l := range lines {
			if l.TokenFile != "" && !slices.Contains(f.tokens, l.TokenFile) {
				f.tokens = append(f.tokens, l.TokenFile)
			}
		}
	}
	f.looks.Use(stamp.And(f.tokens...))
	f.mu.Unlock()
	if err == nil {
		err = f.Use(lines)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.stale = ""
	if err != nil {
		f.stale = err.Error()
		f.looks.Failed()
	}
	return err
}

// Look polls the pool file and its token files. It reloads them if they have changed and then stayed the same for two
// consecutive polls, so that a partially written file cannot empty the pool. A file that failed to load is retried on
// every poll. If force is true, Look reloads unconditionally.
func (f *File) Look(force bool) {
	f.mu.Lock()
	changed := f.looks.Changed(filestamp.Stamp{}.And(f.Path).And(f.tokens...))
	before := f.stale
	f.mu.Unlock()
	if !changed && !force {
		return
	}
	if err := f.Read(); err == nil {
		f.Note("the pool file was reloaded", nil)
	} else if err.Error() != before {
		f.Note("the pool file cannot be used; the previous version remains in effect", err)
	}
}

// Stale returns the reason why the file could not be applied. It returns "" if the last read succeeded or f is nil.
func (f *File) Stale() string {
	if f == nil {
		return ""
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stale
}
