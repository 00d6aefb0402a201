package api

import (
	"cmp"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/filestamp"
)

// reloadEvery is how often files are looked at for a change, at most.
const reloadEvery = 2 * time.Second

// Reloaded is what files say, read again when one of them changes. It is safe for
// concurrent use.
type Reloaded[T any] struct {
	files []string
	load  func() (T, error)
	what  string
	log   *slog.Logger

	now atomic.Pointer[T]

	mu     sync.Mutex // held while the files are checked or read
	stamp  filestamp.Stamp
	looked time.Time
}

// Reload reads files with load, which fails if they are wrong. If that happens after
// the first time, the former content stays in force, and the error is logged.
func Reload[T any](what string, log *slog.Logger, load func() (T, error), files ...string) (*Reloaded[T], error) {
	r := &Reloaded[T]{files: files, load: load, what: what, log: cmp.Or(log, slog.New(slog.DiscardHandler)), looked: time.Now()}
	r.stamp = filestamp.Stamp{}.And(files...) // before they are read
	now, err := load()
	r.now.Store(&now)
	return r, err
}

// Get returns the content of the files. A change is seen after two seconds. One call at a time checks the files; concurrent calls
// return the previous content without waiting, so a hung file system blocks only that one call.
func (r *Reloaded[T]) Get() T {
	if r.mu.TryLock() {
		defer r.mu.Unlock()
		if time.Since(r.looked) >= reloadEvery {
			r.looked = time.Now()
			if stamp := (filestamp.Stamp{}).And(r.files...); stamp != r.stamp {
				_ = r.read(stamp) // read logs the error
			}
		}
	}
	return *r.now.Load()
}

// Now reads the files again, changed or not.
func (r *Reloaded[T]) Now() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.read(filestamp.Stamp{}.And(r.files...))
}

func (r *Reloaded[T]) read(stamp filestamp.Stamp) error {
	r.stamp = stamp
	now, err := r.load()
	if err != nil {
		r.log.Error("read again; what was read before stays in force", "what", r.what, "err", err)
		return err
	}
	r.now.Store(&now)
	r.log.Info("read again", "what", r.what)
	return nil
}
