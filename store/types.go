package store

import (
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/inventory"
	"github.com/signpost-index/signpost/store/internal/metering"
	"github.com/signpost-index/signpost/store/internal/postings"
	"github.com/signpost-index/signpost/store/internal/reconcile"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Types for applying advertisements (ads).
type (
	Reader        = reconcile.Reader
	Advertisement = reconcile.Advertisement
	Walk          = reconcile.Walk
	Waiting       = reconcile.Waiting
	Upload        = reconcile.Upload
	Verdict       = rows.Verdict
	Seq           = engine.Seq
)

// VerdictOf returns the verdict by which the APIs and the metrics know an outcome.
func VerdictOf(outcome facts.Outcome) Verdict { return reconcile.VerdictOf(outcome) }

// ImportedReason is the reason in the outcome of an advertisement that storetheindex had applied before an import.
const ImportedReason = rows.ImportedReason

// IsPlaceholder reports whether a checkpoint stands for an unknown position, instead of a real advertisement.
func IsPlaceholder(mark cid.Cid) bool { return rows.IsPlaceholder(mark) }

// The verdicts.
const (
	Pending       = rows.Pending
	Applied       = rows.Applied
	Superseded    = rows.Superseded
	Rejected      = rows.Rejected
	SkippedFrozen = rows.SkippedFrozen
	MarkedDone    = rows.MarkedDone
)

// Types returned by lookups and by the provider registry.
type (
	Lookups = records.Lookups
	Value   = records.Value
	Popular = records.Popular
	Group   = records.Group
	Ref     = records.Ref
	Hash    = postings.Hash
	Posting = postings.Posting
	// Provider is an entry in the provider registry.
	Provider         = records.Provider
	ExtendedSet      = rows.ExtendedSet
	ExtendedProvider = rows.ExtendedProvider
	ContextualSet    = records.ContextualSet
)

// Fingerprint returns a short hash of b, as in a Ref. It is valid only within this process.
func Fingerprint(b []byte) uint32 { return records.Fingerprint(b) }

// Types that track the progress of a publisher's chain.
type (
	Position       = rows.Position
	AdRef          = rows.AdRef
	Progress       = chains.Progress
	Scan           = chains.Scan
	AdState        = chains.AdState
	Trouble        = rows.Trouble
	Revisit        = chains.Revisit
	Announced      = rows.Announced
	PublisherState = rows.PublisherState
	Phase          = rows.Phase
)

const (
	PhaseActive    = rows.PhaseActive
	PhaseInactive  = rows.PhaseInactive
	PhaseRemoved   = rows.PhaseRemoved
	PhaseReturning = rows.PhaseReturning
)

// Types that describe the store's role for each publisher: owner, or holder.
type (
	Role       = rows.Role
	Assignment = roles.Assignment
	RoleState  = roles.RoleState
	Stand      = rows.Stand
	Inventory  = inventory.Store
	Adoption   = inventory.Adoption
	Takeover   = roles.Takeover
	PutCount   = roles.PutCount
)

const (
	RoleOwner  = rows.RoleOwner
	RoleHolder = rows.RoleHolder
)

// Types that describe the state of the data directory.
type (
	Condition   = engine.Condition
	Counts      = engine.Counts
	Stats       = records.Stats
	Count       = metering.Count
	Quota       = engine.Quota
	QuotaLimits = engine.QuotaLimits
	Loss        = integrity.Loss
	Span        = postings.Span
	ScrubCursor = integrity.ScrubCursor
	Damage      = integrity.Damage
	Quarantined = integrity.Quarantined
)

// Limits and defaults.
const (
	MaxContextIDBytes     = rows.MaxContextIDBytes
	MaxMetadataBytes      = rows.MaxMetadataBytes
	MaxMultihashBytes     = rows.MaxMultihashBytes
	MaxFew                = records.MaxFew
	MaxCursorBytes        = rows.MaxCursorBytes
	MaxAnnounced          = chains.MaxAnnounced
	MaxAnnouncedAddrs     = chains.MaxAnnouncedAddrs
	MaxAnnouncedAddrBytes = chains.MaxAnnouncedAddrBytes

	KeyRegions = engine.KeyRegions

	DefaultMemoryBytes = engine.DefaultMemoryBytes
	DefaultSyncEvery   = engine.DefaultSyncEvery
)
