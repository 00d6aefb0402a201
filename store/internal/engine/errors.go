package engine

import (
	"errors"

	"github.com/signpost-index/signpost/store/internal/postings"
)

// These errors are documented in package store.
var (
	ErrFrozen      = errors.New("store is frozen")
	ErrClosed      = errors.New("store is closed")
	ErrNotFound    = errors.New("not found")
	ErrNewerFormat = errors.New("store has a newer format")
	ErrOldFormat   = errors.New("store has a format that is no longer supported")
	ErrInUse       = errors.New("directory is in use")
	ErrNoSpace     = errors.New("no space for content")
	ErrFailed      = errors.New("store stopped after a failed write")
	ErrOtherSecret = errors.New("store was created with another secret")
	ErrConflict    = errors.New("record was removed concurrently by another publisher")
	ErrLost        = postings.ErrLost
	ErrTaken       = errors.New("the publisher's content is no longer being skipped")
)
