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
	// Position is the sequence number of an ad in its publisher's chain. Positions increase along the chain and
	// may have gaps; 0 means none. Positions of different publishers are not comparable.
	Position = rows.Position
	// AdRef identifies an ad, its predecessor and its position.
	AdRef = rows.AdRef
	// Ad contains the fields of an ad that the store needs to apply it.
	Ad = records.Ad
	// AdWriter applies one ad. Call Begin, then Put any number of times, then Commit. If the ad's record
	// already has metadata, lookups may find the multihashes before Commit; no other effect of the ad is
	// visible until then. If an error or a crash prevents the commit, start again with Begin. The result is the
	// same as if the ad had been written once.
	//
	// An AdWriter is not safe for concurrent use. Any number of writers may be active concurrently and commit in any
	// order, with two restrictions. An ad must have at most one writer. Two ads of one publisher that write the same
	// record must not have writers at the same time.
	AdWriter = apply.AdWriter
	// Plan describes the work that remains to apply an ad.
	Plan = apply.Plan
	// Effect is the change that an ad makes to the store.
	Effect = records.Effect
	// EffectKind is the kind of change that an ad makes to its record.
	EffectKind = records.EffectKind
	// ProviderUpdate is the provider information in an ad.
	ProviderUpdate = records.ProviderUpdate
	// Verdict is the outcome of an ad.
	Verdict = rows.Verdict
	// Seq is the sequence number of a commit. It starts at 1 after each Open.
	Seq = engine.Seq
)

const (
	// EffectNone leaves the record unchanged. It is used for address-only, superseded and rejected ads.
	EffectNone = records.EffectNone
	// EffectContent adds the multihashes passed to Put, if any, and replaces the metadata.
	EffectContent = records.EffectContent
	// EffectMetadata replaces the metadata of all multihashes of the record.
	EffectMetadata = records.EffectMetadata
	// EffectRemove removes the record: its metadata, all its multihashes and the
	// extended providers of its context.
	EffectRemove = records.EffectRemove

	// Pending means that the ad is known and is waiting to be applied.
	Pending = rows.Pending
	// Applied means that the ad's effect is in the store.
	Applied = rows.Applied
	// Superseded means that the ad was skipped because a newer ad removes its context.
	Superseded = rows.Superseded
	// Rejected means that the ad is permanently unusable. The reason is stored.
	Rejected = rows.Rejected
	// SkippedFrozen means that the ad was processed while the store did not accept content. Its multihashes
	// were not stored. If its record already existed, the metadata was updated.
	SkippedFrozen = rows.SkippedFrozen
	// MarkedDone means that SetMark or TakeOver declared the ad done, although this store did not apply the ad.
	MarkedDone = rows.MarkedDone
)

// Types returned by lookups and by the provider registry.
type (
	// Value is one result of Find: a record that contains the multihash.
	Value = records.Value
	// UndecidedError lists the multihashes of a batch whose lookup failed.
	UndecidedError = records.UndecidedError
	// Provider is an entry in the provider registry.
	Provider = records.Provider
	// ProviderView is the provider information that lookup responses need.
	ProviderView = records.ProviderView
	// ExtendedSet is the set of extended providers of one context, or of a whole chain.
	ExtendedSet = rows.ExtendedSet
	// ExtendedProvider is an additional provider of the advertising provider's content.
	ExtendedProvider = rows.ExtendedProvider
	// ContextualSet is the set of extended providers of one context ID.
	ContextualSet = records.ContextualSet
)

// Types that track the progress of a publisher's chain.
type (
	// Progress describes how much of a publisher's chain is applied.
	Progress = chains.Progress
	// PendingAd is an ad that is waiting to be applied, with its retry state.
	PendingAd = rows.PendingAd
	// Scan is an unfinished walk backward along a chain, which has not reached a known ad yet.
	Scan = rows.Scan
	// AdState is the processing status of one ad.
	AdState = chains.AdState
	// Trouble is the retry state of a failed operation: why it failed and when to retry it.
	Trouble = rows.Trouble
	// Place identifies an ad by its chain and height. Unlike a Position, it is the same on all indexers.
	Place = rows.Place
	// ChainID identifies a publisher's chain. It is the same on all indexers.
	ChainID = rows.ChainID
	// Revisit is a persistent request to reprocess ads that already have an outcome.
	Revisit = rows.Revisit
	// Announced is the latest head that a publisher has announced. It is stored until the indexer has processed it.
	Announced = rows.Announced
	// PublisherState is the state that determines how a publisher is polled.
	PublisherState = rows.PublisherState
	// Phase is the liveness state of a publisher.
	Phase = rows.Phase
)

const (
	// PhaseActive means that the publisher responds, or has been unresponsive only briefly.
	PhaseActive = rows.PhaseActive
	// PhaseInactive means that the publisher has been unresponsive for long enough that its providers are
	// hidden.
	PhaseInactive = rows.PhaseInactive
	// PhaseRemoved means that the publisher was unresponsive for so long that its content was removed.
	PhaseRemoved = rows.PhaseRemoved
	// PhaseReturning means that a publisher responds again whose removal by an older release has left its progress behind.
	// The removal must be completed before its chain can be indexed from the first ad.
	PhaseReturning = rows.PhaseReturning
)

// Types that describe the store's role for each publisher: owner, or holder (former owner).
type (
	// Role is the store's responsibility for a publisher.
	Role = rows.Role
	// Assignment describes the store's role for a publisher, and which parts of the publisher's chain the store has.
	Assignment = roles.Assignment
	// RoleState is an assignment together with the publisher's durable progress.
	RoleState = roles.RoleState
	// Range is a part of a chain, from one ad (exclusive) to another (inclusive).
	Range = rows.Range
	// Stand is the point in a publisher's chain that the store reports as its progress. The ad at that point and all
	// older ads are done.
	Stand = rows.Stand
	// Lack lists ads whose content is missing from this store's part of a chain. Only another indexer has that content.
	Lack = rows.Lack
	// Closed is the point in a publisher's chain at which the store stopped ingesting, to hand the publisher off.
	Closed = roles.Closed
	// Takeover describes a publisher that another indexer is handing off.
	Takeover = roles.Takeover
	// PutCount is the number of multihashes ingested from a publisher.
	PutCount = roles.PutCount
)

const (
	// RoleOwner means that the store ingests the publisher's new content.
	RoleOwner = rows.RoleOwner
	// RoleHolder means that the store has handed the publisher off to another indexer. The store keeps the existing
	// content and still applies removals and updates, but Put fails.
	RoleHolder = rows.RoleHolder
)

// Types that describe the state of the data directory.
type (
	// Condition describes the current problems of a store, if any.
	Condition = engine.Condition
	// Counts contains exact totals that are cheap to read.
	Counts = engine.Counts
	// Stats contains size statistics of the store.
	Stats = records.Stats
	// Keys describes where a follower (a frontend that copies the index keys) starts in the stream of keys.
	Keys = engine.Keys
	// Damage describes a corrupt part of the data directory.
	Damage = integrity.Damage
	// Quarantined describes what Quarantine found and what it did.
	Quarantined = integrity.Quarantined
)

// Limits and defaults.
const (
	// MaxPosition is the highest position an ad may have.
	MaxPosition = rows.MaxPosition
	// MaxContextIDBytes and MaxMetadataBytes are the limits in the IPNI specification.
	MaxContextIDBytes = rows.MaxContextIDBytes
	MaxMetadataBytes  = rows.MaxMetadataBytes
	// MaxMultihashBytes is the maximum length of a multihash. It leaves ample room for a 128-byte digest.
	MaxMultihashBytes = rows.MaxMultihashBytes
	// MaxBatch is the maximum number of multihashes in a call to FindBatch.
	MaxBatch = records.MaxBatch
	// MaxListed is the maximum length of each list in a Progress or a Provider.
	MaxListed = records.MaxListed
	// MaxCursorBytes is the maximum length of the resume point (cursor) that PutTo stores.
	MaxCursorBytes = rows.MaxCursorBytes
	// MaxRevisitAds is the maximum number of ads that one Revisit can list.
	MaxRevisitAds = rows.MaxRevisitAds
	// MaxPolicyBytes is the maximum size of the policy.
	MaxPolicyBytes = rows.MaxPolicyBytes
	// MaxRegistered is the maximum number of providers that are in the registry only because they called
	// Register. The limit is necessary because anyone can generate provider keys for free.
	MaxRegistered = records.MaxRegistered
	// MaxAnnounced is the maximum number of unknown publishers whose announced head is stored. A publisher is unknown
	// if the store has neither a part of its chain nor an address at which it was reached.
	MaxAnnounced = chains.MaxAnnounced
	// MaxAnnouncedAddrs and MaxAnnouncedAddrBytes limit the number of addresses stored with an announced head,
	// and the length of each address.
	MaxAnnouncedAddrs     = chains.MaxAnnouncedAddrs
	MaxAnnouncedAddrBytes = chains.MaxAnnouncedAddrBytes

	// KeysLease is how long a follower (see Store.OpenKeys) may assume that its copy of the keys is complete. The lease
	// is granted by a FollowKeys call that brings the follower fully up to date.
	KeysLease = engine.KeysLease
	// KeyRegions is the number of regions into which ScanKeys divides the keys. A key's region is its first
	// byte.
	KeyRegions = engine.KeyRegions
	// FormatNumber is the format in which Open writes a data directory. Open also reads some older formats; see
	// CheckFormat.
	FormatNumber = engine.FormatNumber

	DefaultMemoryBytes = engine.DefaultMemoryBytes
	DefaultSyncEvery   = engine.DefaultSyncEvery
	DefaultSyncBytes   = engine.DefaultSyncBytes
)
