package store

import (
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Errors returned by the store. Test for them with errors.Is.
var (
	// ErrInvalid means that an argument is outside its allowed range.
	ErrInvalid = rows.ErrInvalid
	// ErrNotFound means that a required entry does not exist. Callers may also use it to report a missing
	// entry.
	ErrNotFound = engine.ErrNotFound
	// ErrClosed means that the store has been closed.
	ErrClosed = engine.ErrClosed

	// ErrFrozen means that the store does not accept the content, because the store is frozen or has handed the
	// publisher off to another indexer (see RoleHolder).
	ErrFrozen = engine.ErrFrozen
	// ErrNoSpace means that the store does not accept content, because less than Config.ReserveBytes is free on
	// its file system. Nothing was added, and the caller may retry later.
	ErrNoSpace = engine.ErrNoSpace
	// ErrConflict means that an ad of another publisher removed the record while the ad was being written. The
	// caller must restart the ad with Begin.
	ErrConflict = engine.ErrConflict
	// ErrTaken means that the caller skipped an ad's content because the store was not accepting it, but the store has
	// since resumed accepting content from the publisher. The caller should promptly restart the ad with Begin.
	ErrTaken = engine.ErrTaken
	// ErrFull means that the store has reached its limit for this kind of entry.
	ErrFull = rows.ErrFull
	// ErrTooMany means that the MaxRegistered limit has been reached.
	ErrTooMany = records.ErrTooMany
	// ErrOldSequence means that a sequence number is not greater than the previous one.
	ErrOldSequence = records.ErrOldSequence
	// ErrKeysGone means that the store has discarded index keys that a follower (a frontend that copies these keys) has
	// not received. The follower must start over with OpenKeys.
	ErrKeysGone = engine.ErrKeysGone

	// ErrFailed means that a disk write has failed. The store rejects writes and continues to serve lookups.
	// When the disk works again, the store automatically resumes from the last durable state; see Recovered.
	// Closing and reopening the store instead has the same effect as a crash at the time of the failure.
	ErrFailed = engine.ErrFailed
	// ErrCorrupt means that data read from disk differs from what was written.
	ErrCorrupt = rows.ErrCorrupt
	// ErrLost means that Find found nothing, but postings of the multihash may have been lost to corruption.
	// After MarkWhole, such lookups are reported as ordinary misses again.
	ErrLost = engine.ErrLost

	// ErrInUse means that another process, or another Store in this process, has the directory open.
	ErrInUse = engine.ErrInUse
	// ErrOtherSecret means that the directory was created with a different Config.Secret.
	ErrOtherSecret = engine.ErrOtherSecret
	// ErrNewerFormat means that the directory was written by a newer version. The directory was not modified.
	ErrNewerFormat = engine.ErrNewerFormat
	// ErrOldFormat means that the directory was written by a development version, in a format that no release
	// can read. The directory was not modified.
	ErrOldFormat = engine.ErrOldFormat
)
