package store

import (
	"github.com/signpost-index/signpost/store/internal/apply"
	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/integrity"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// Types for applying an advertisement (ad).
type (
	Position       = rows.Position
	AdRef          = rows.AdRef
	Ad             = records.Ad
	AdWriter       = apply.AdWriter
	Plan           = apply.Plan
	Effect         = records.Effect
	EffectKind     = records.EffectKind
	ProviderUpdate = records.ProviderUpdate
	Verdict        = rows.Verdict
	Seq            = engine.Seq
)

const (
	EffectNone     = records.EffectNone
	EffectContent  = records.EffectContent
	EffectMetadata = records.EffectMetadata
	EffectRemove   = records.EffectRemove

	Pending       = rows.Pending
	Applied       = rows.Applied
	Superseded    = rows.Superseded
	Rejected      = rows.Rejected
	SkippedFrozen = rows.SkippedFrozen
	MarkedDone    = rows.MarkedDone
)

// Types returned by lookups and by the provider registry.
type (
	Value = records.Value
	// Provider is an entry in the provider registry.
	Provider         = records.Provider
	ProviderView     = records.ProviderView
	ExtendedSet      = rows.ExtendedSet
	ExtendedProvider = rows.ExtendedProvider
	ContextualSet    = records.ContextualSet
)

// Types that track the progress of a publisher's chain.
type (
	Progress       = chains.Progress
	PendingAd      = rows.PendingAd
	Scan           = rows.Scan
	AdState        = chains.AdState
	Trouble        = rows.Trouble
	Place          = rows.Place
	ChainID        = rows.ChainID
	Revisit        = rows.Revisit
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

// Types that describe the store's role for each publisher: owner, or holder (former owner).
type (
	Role       = rows.Role
	Assignment = roles.Assignment
	RoleState  = roles.RoleState
	Range      = rows.Range
	Stand      = rows.Stand
	Closed     = roles.Closed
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
	Damage      = integrity.Damage
	Quarantined = integrity.Quarantined
)

// Limits and defaults.
const (
	MaxPosition           = rows.MaxPosition
	MaxContextIDBytes     = rows.MaxContextIDBytes
	MaxMetadataBytes      = rows.MaxMetadataBytes
	MaxMultihashBytes     = rows.MaxMultihashBytes
	MaxCursorBytes        = rows.MaxCursorBytes
	MaxRevisitAds         = rows.MaxRevisitAds
	MaxAnnounced          = chains.MaxAnnounced
	MaxAnnouncedAddrs     = chains.MaxAnnouncedAddrs
	MaxAnnouncedAddrBytes = chains.MaxAnnouncedAddrBytes

	KeyRegions = engine.KeyRegions

	DefaultMemoryBytes = engine.DefaultMemoryBytes
	DefaultSyncEvery   = engine.DefaultSyncEvery
)
