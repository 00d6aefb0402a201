package store

import (
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/spool"
	"github.com/signpost-index/signpost/store/internal/transfer"
)

// The types through which the members of a pool exchange entries and items.
type (
	Logs         = factlog.Store
	ItemNumbers  = factlog.LocalPage
	Stream       = transfer.Stream
	StreamCursor = transfer.Cursor
	StreamUpdate = transfer.Update
	FollowerID   = spool.FollowerID
	Copies       = transfer.Store
	CopySource   = transfer.Source
	CopySegment  = transfer.Segment
	CopyRange    = transfer.Range
	ItemPosting  = postings.Posting
)

// Their errors.
var (
	ErrSegmentGone = transfer.ErrGone
	ErrUnwanted    = factlog.ErrUnwanted
)

// ItemBytes returns the size that reports estimate for a number of items with the given total of multihashes.
func ItemBytes(items, multihashes uint64) uint64 { return factlog.StoredBytes(items, multihashes) }
