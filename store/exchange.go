package store

import (
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/inventory"
	"github.com/signpost-index/signpost/store/internal/load"
	"github.com/signpost-index/signpost/store/internal/merge"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/records"
)

// The layers behind the fields of Store, and what their methods return.
type (
	Bulk         = load.Store
	Inventory    = inventory.Store
	Loader       = load.Loader
	Lookups      = records.Lookups
	Merge        = merge.Merge
	Merger       = merge.Store
	Popular      = records.Popular
	Reprocessing = chains.Reprocessing
)

// The arguments and results of those methods.
type (
	Hash    = postings.Hash
	Posting = postings.Posting

	Adoption        = exchange.Adoption
	Chain           = exchange.Chain
	ChainAd         = exchange.ChainAd
	ChainPart       = exchange.ChainPart
	ChainSummary    = exchange.ChainSummary
	ContentAd       = exchange.ContentAd
	ContextHash     = exchange.ContextHash
	Count           = exchange.Count
	Counter         = exchange.Counter
	ExtraAds        = exchange.ExtraAds
	FillRequest     = exchange.FillRequest
	ForkFinder      = exchange.ForkFinder
	Group           = exchange.Group
	LedgerRow       = exchange.LedgerRow
	LoadRecord      = exchange.LoadRecord
	Loss            = exchange.Loss
	MergeResult     = exchange.MergeResult
	MergedProvider  = exchange.MergedProvider
	MergedRecord    = exchange.MergedRecord
	Order           = exchange.Order
	QueuedAd        = exchange.QueuedAd
	Quota           = exchange.Quota
	QuotaLimits     = exchange.QuotaLimits
	ReadPoint       = exchange.ReadPoint
	RecordHashes    = exchange.RecordHashes
	Ref             = exchange.Ref
	Removal         = exchange.Removal
	ReprocessingGap = exchange.ReprocessingGap
	ScrubCursor     = exchange.ScrubCursor
	Section         = exchange.Section
	Selection       = exchange.Selection
	Span            = exchange.Span
	StoredRecord    = exchange.StoredRecord
	UnfinishedCopy  = exchange.UnfinishedCopy
	UnrecordedAd    = exchange.UnrecordedAd
	Violation       = exchange.Violation
	WalkBatch       = exchange.WalkBatch
	WalkCursor      = exchange.WalkCursor
	WalkedAd        = exchange.WalkedAd
)

// Their constants.
const (
	HasBorrowed     = exchange.HasBorrowed
	ImportedReason  = exchange.ImportedReason
	MaxComparedAds  = exchange.MaxComparedAds
	MaxExtraAds     = exchange.MaxExtraAds
	MaxFew          = exchange.MaxFew
	MaxMergedAds    = exchange.MaxMergedAds
	NoRoom          = exchange.NoRoom
	OffChainParts   = exchange.OffChainParts
	OneRange        = exchange.OneRange
	OtherRange      = exchange.OtherRange
	OutcomeBorrowed = exchange.OutcomeBorrowed
)

// Their errors.
var (
	ErrChainBusy = exchange.ErrChainBusy
	ErrNoSlot    = exchange.ErrNoSlot
	ErrQuotaFull = exchange.ErrQuotaFull
	ErrUnplaced  = exchange.ErrUnplaced
)

// IsPlaceholder reports whether a checkpoint stands for an unknown position, instead of a real advertisement.
func IsPlaceholder(mark cid.Cid) bool { return exchange.IsPlaceholder(mark) }

// OutcomeOf returns the outcome that a verdict and its reason stand for.
func OutcomeOf[V ~uint8](verdict V, reason string) exchange.Outcome {
	return exchange.OutcomeOf(verdict, reason)
}

// AdOfKey returns a CID that stands for the advertisement with a ledger key.
func AdOfKey(key []byte) cid.Cid { return exchange.AdOfKey(key) }

// KeyOfAd is the inverse of AdOfKey. ok is false for any other CID.
func KeyOfAd(ad cid.Cid) (key string, ok bool) { return exchange.KeyOfAd(ad) }

// Fingerprint returns a short hash of b, as in a Ref. It is valid only within this process.
func Fingerprint(b []byte) uint32 { return exchange.Fingerprint(b) }
