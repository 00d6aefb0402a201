package api

import (
	"log/slog"

	"github.com/signpost-index/signpost/internal/base/reload"
)

// Reloaded holds a value that is loaded from files and reloaded when one of them changes. It is safe for concurrent
// use.
//
// This is an implementation detail of Signpost.
type Reloaded[T any] reload.Value[T]

// Reload calls the load function and returns a Reloaded that holds its result. That function must read the given files,
// and return an error if they are invalid. If a later reload fails, the error is logged and the previous value stays in
// effect. The description identifies the files in log messages.
//
// This is an implementation detail of Signpost.
func Reload[T any](description string, log *slog.Logger, load func() (T, error), files ...string) (*Reloaded[T], error) {
	v, err := reload.New(description, log, load, files...)
	return (*Reloaded[T])(v), err
}

// Get returns the current value. It checks the files for changes at most every two seconds. Only one call at a time
// runs the check. Concurrent calls return the previous value without waiting, so a hung file system blocks only one
// call.
func (r *Reloaded[T]) Get() T { return (*reload.Value[T])(r).Get() }

// Now reloads the files, whether or not they have changed.
func (r *Reloaded[T]) Now() error { return (*reload.Value[T])(r).Now() }
