package engine

import (
	"errors"

	"github.com/signpost-index/signpost/store/internal/postings"
)

var (
	// ErrFrozen means that the store does not accept the content, because the store is frozen or has handed the
	// publisher off to another indexer (see RoleHolder).
	ErrFrozen = errors.New("store is frozen")
	// ErrClosed means that the store has been closed.
	ErrClosed = errors.New("store is closed")
	// ErrNotFound means that a required entry does not exist. Callers may also use it to report a missing
	// entry.
	ErrNotFound = errors.New("not found")
	// ErrNewerFormat means that the directory was written by a newer version. The directory was not modified.
	ErrNewerFormat = errors.New("store has a newer format")
	// ErrOldFormat means that the directory was written by a development version, in a format that no release
	// can read. The directory was not modified.
	ErrOldFormat = errors.New("store has a format that is no longer supported")
	// ErrInUse means that another process, or another Store in this process, has the directory open.
	ErrInUse = errors.New("directory is in use")
	// ErrNoSpace means that the store does not accept content, because less than Config.ReserveBytes is free on
	// its file system. Nothing was added, and the caller may retry later.
	ErrNoSpace = errors.New("no space for content")
	// ErrFailed means that a disk write has failed. The store rejects writes and continues to serve lookups.
	// When the disk works again, the store automatically resumes from the last durable state; see Recovered.
	// Closing and reopening the store instead has the same effect as a crash at the time of the failure.
	ErrFailed = errors.New("store stopped after a failed write")
	// ErrOtherSecret means that the directory was created with a different Config.Secret.
	ErrOtherSecret = errors.New("store was created with another secret")
	// ErrConflict means that an ad of another publisher removed the record while the ad was being written. The
	// caller must restart the ad with Begin.
	ErrConflict = errors.New("record was removed concurrently by another publisher")
	// ErrLost means that Find found nothing, but postings of the multihash may have been lost to corruption.
	// After MarkWhole, such lookups are reported as ordinary misses again.
	ErrLost = postings.ErrLost
)
