package store

import (
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Errors returned by the store. Test for them with errors.Is. Their layers describe them.
var (
	ErrInvalid  = rows.ErrInvalid
	ErrNotFound = engine.ErrNotFound
	ErrClosed   = engine.ErrClosed

	ErrFrozen      = engine.ErrFrozen
	ErrNoSpace     = engine.ErrNoSpace
	ErrConflict    = engine.ErrConflict
	ErrQuotaFull   = engine.ErrQuotaFull
	ErrFull        = rows.ErrFull
	ErrTooMany     = records.ErrTooMany
	ErrOldSequence = records.ErrOldSequence
	ErrKeysGone    = engine.ErrKeysGone

	ErrLogBusy   = factlog.ErrBusy
	ErrNotOwner  = factlog.ErrNotOwner
	ErrNotWanted = reconcile.ErrNotWanted

	ErrFailed  = engine.ErrFailed
	ErrCorrupt = rows.ErrCorrupt
	ErrLost    = engine.ErrLost

	ErrInUse       = engine.ErrInUse
	ErrOtherSecret = engine.ErrOtherSecret
	ErrNewerFormat = engine.ErrNewerFormat
	ErrOldFormat   = engine.ErrOldFormat
)
