package postings

import (
	"errors"
	"fmt"
)

// Errors that callers can test for with errors.Is.
var (
	// ErrCorrupt means that data read from disk differs from what was written.
	ErrCorrupt = errors.New("postings are corrupt")
	// ErrLost means that a lookup found nothing, but the postings of the hash may have been lost to corruption.
	// Such lookups keep failing until MarkWhole is called. ErrLost wraps ErrCorrupt.
	ErrLost = fmt.Errorf("%w: lost to damage", ErrCorrupt)
	// ErrClosed means that the index was closed or halted.
	ErrClosed = errors.New("index is closed")
	// ErrNewerFormat means that the directory has a format that this binary does not support. The index is not
	// modified.
	ErrNewerFormat = errors.New("postings have a newer format")
	// ErrSecret means that the directory was written with a different secret. The index is not modified.
	ErrSecret = errors.New("postings were written with another secret")
	// ErrPosition means that a Put's position is out of order.
	ErrPosition = errors.New("position goes backwards")
)
