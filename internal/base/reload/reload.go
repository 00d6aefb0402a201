// Package reload keeps a value up to date with the files that it is loaded from.
package reload

import (
	"cmp"
	"errors"
	"io/fs"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/base/filestamp"
)

// Interval is the minimum interval between checks for changed files.
const Interval = 2 * time.Second

// Value holds a value that is loaded from files and reloaded when one of them changes. It is safe for concurrent
// use.
type Value[T any] struct {
	files       []string
	load        func() (T, error)
	description string
	log         *slog.Logger

	current atomic.Pointer[T]

	mu        sync.Mutex // held while the files are checked or read
	stamp     filestamp.Stamp
	checkedAt time.Time
	denied    bool // the last load lacked a permission, and granting it will not change the stamp
}

// New calls the load function and returns a Value that holds its result. That function must read the given files,
// and return an error if they are invalid. If a later reload fails, the error is logged and the previous value stays in
// effect. The description identifies the files in log messages.
func New[T any](description string, log *slog.Logger, load func() (T, error), files ...string) (*Value[T], error) {
	r := &Value[T]{
		files:       files,
		load:        load,
		description: description,
		log:         cmp.Or(log, slog.New(slog.DiscardHandler)),
		checkedAt:   time.Now(),
	}
	r.stamp = filestamp.Stamp{}.And(files...) // stat before reading, so that a concurrent change is not missed
	now, err := load()
	r.current.Store(&now)
	return r, err
}

// Get returns the current value. It checks the files for changes at most every two seconds. Only one call at a time
// runs the check. Concurrent calls return the previous value without waiting, so a hung file system blocks only one
// call.
func (r *Value[T]) Get() T {
	if r.mu.TryLock() {
		defer r.mu.Unlock()
		if time.Since(r.checkedAt) >= Interval {
			r.checkedAt = time.Now()
			if stamp := (filestamp.Stamp{}).And(r.files...); stamp != r.stamp || r.denied {
				_ = r.read(stamp) // r.read logs the error
			}
		}
	}
	return *r.current.Load()
}

// Now reloads the files, whether or not they have changed.
func (r *Value[T]) Now() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.read(filestamp.Stamp{}.And(r.files...))
}

func (r *Value[T]) read(stamp filestamp.Stamp) error {
	now, err := r.load()
	denied := errors.Is(err, fs.ErrPermission)
	isRepeated := denied && r.denied && stamp == r.stamp
	r.stamp, r.denied = stamp, denied
	if err != nil {
		if !isRepeated {
			r.log.Error("reload failed; the previous version remains in effect", "what", r.description, "err", err)
		}
		return err
	}
	r.current.Store(&now)
	r.log.Info("reloaded", "what", r.description)
	return nil
}
