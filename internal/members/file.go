package members

import (
	"errors"
	"slices"
	"sync"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/filestamp"
)

// File follows a pool file. It is safe for concurrent use.
type File struct {
	Path string
	// FindOnly accepts lines that give only the address of the find API, which is all that a frontend needs.
	FindOnly bool
	// Use makes lines the pool's. After an error the pool is as before.
	Use func([]admin.PoolLine) error
	// MayBeEmpty reports whether the pool needs no line of the file now. Nil: it always does.
	MayBeEmpty func() bool
	// Note is called after each change of the file, and once for each error in it.
	Note func(text string, err error)

	mu     sync.Mutex // guards what is below
	looks  filestamp.Looks
	tokens []string // files that the pool file names
	stale  string   // why the file could not be used when it was read last
}

// Read uses the file as it is now.
func (f *File) Read() error {
	stamp := filestamp.Stamp{}.And(f.Path) // before it is read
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

// Look uses the file if it or a token file has changed and then stayed the same from one look to the
// next: a file half written must not empty the pool. Each look tries an unusable file again.
// If now is true, Look uses the file in any case.
func (f *File) Look(now bool) {
	f.mu.Lock()
	changed := f.looks.Changed(filestamp.Stamp{}.And(f.Path).And(f.tokens...))
	before := f.stale
	f.mu.Unlock()
	if !changed && !now {
		return
	}
	if err := f.Read(); err == nil {
		f.Note("the pool file was read again", nil)
	} else if err.Error() != before {
		f.Note("the pool file cannot be used; what was read before stays in force", err)
	}
}

// Stale says why the pool is not that of its file; empty if it is, or if there is no file.
func (f *File) Stale() string {
	if f == nil {
		return ""
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.stale
}
