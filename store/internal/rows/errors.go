package rows

import "errors"

// These errors are documented in package store.
var (
	// ErrCorrupt means that data read from disk differs from what was written.
	ErrCorrupt = errors.New("store is corrupt")
	// ErrInvalid means that an argument is outside its allowed range.
	ErrInvalid = errors.New("invalid argument")
	// ErrFull means that the store has reached its limit for this kind of entry.
	ErrFull = errors.New("store limit reached")
)
