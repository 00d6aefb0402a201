package rows

import "errors"

// These errors are documented in package store.
var (
	ErrCorrupt = errors.New("store is corrupt")
	ErrInvalid = errors.New("invalid argument")
	ErrFull    = errors.New("store limit reached")
)
