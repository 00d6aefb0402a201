package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/health"
)

// Paths of the Node interface, which are Signpost extensions. Freezing uses storetheindex's path, /freeze.
//
// This is an implementation detail of Signpost.
const (
	NodePath     = "/signpost/v1/node"
	unfreezePath = "/signpost/v1/unfreeze"
	holdPath     = "/signpost/v1/hold"
)

// Node reports and controls the overall state of an indexer, for operators and the assigner. Both the indexer and
// Client implement it. It is safe for concurrent use.
type Node interface {
	// Node returns the indexer's load and disk usage, and whether and why it is frozen.
	Node(ctx context.Context) (NodeStatus, error)
	// Unfreeze tells the indexer to resume ingestion, and to fetch the content that it skipped while frozen. Publishers
	// of which it is only a holder are excluded. Unfreeze is idempotent. It returns ErrDiskFull if the
	// indexer would freeze again immediately, and ErrHeld during a maintenance hold (see Hold).
	Unfreeze(ctx context.Context) error
	// Hold starts a maintenance hold: it freezes the indexer for the duration d, at most MaxHold. Neither a request nor
	// a restart ends the freeze earlier. Frontends rely on this promise to answer lookups without the indexer, so a
	// later call can extend the hold but not shorten it. The hold is durable when Hold returns nil.
	Hold(ctx context.Context, d time.Duration, reason string) error
}

// MaxHold is the maximum duration of one call to Hold.
const MaxHold = time.Hour

// FrozenBy is the reason why an indexer froze.
type FrozenBy string

const (
	// FrozenByPercent means that the usage of a file system reached FreezePercent.
	FrozenByPercent FrozenBy = "percent"
	// FrozenByFree means that free space fell below the reserve.
	FrozenByFree FrozenBy = "free"
	// FrozenByQuota means that the data directory reached FreezePercent of its quota.
	FrozenByQuota FrozenBy = "quota"
	// FrozenByRequest means that an operator or an assigner requested the freeze.
	FrozenByRequest FrozenBy = "request"
	// FrozenByMaintenance means that a call to Hold froze the indexer.
	FrozenByMaintenance FrozenBy = "maintenance"
)

// NodeStatus is the response to GET /signpost/v1/node. Usage and Disks come from the last disk check, which is at most
// ten seconds old.
type NodeStatus struct {
	ID      peer.ID
	Version string `json:",omitempty"` // of the binary
	// Zone is the indexer's failure domain, in lower case. An indexer without a zone is a failure domain of its own.
	Zone string `json:",omitempty"`
	// Started is the start time of the process, so it changes with each restart.
	Started time.Time `json:",omitzero"`
	Frozen  bool
	// HeldSeconds is the remaining time of a maintenance hold, during which the indexer cannot be unfrozen.
	HeldSeconds float64 `json:",omitzero"`
	// AwaySeconds is set while the indexer is shutting down, and is the time that its restart may take.
	AwaySeconds float64 `json:",omitzero"`
	// Unwritable is true if the indexer cannot apply changes, because a write has failed or its disk has stalled.
	Unwritable bool `json:",omitzero"`
	// Damaged is true if the store is known to have damage that is not repaired yet.
	Damaged bool `json:",omitzero"`
	// PoolMapVersion is the version of the PoolMap that the indexer stores, or 0 if it has none.
	PoolMapVersion uint64 `json:",omitzero"`
	// Replicas is the pool's number of replicas. It is 0 if the pool is not replicated, or while the indexer is
	// catching up after a restore from a snapshot.
	Replicas int `json:",omitzero"`
	// FrozenSince is when the indexer froze, and FrozenBy is the reason. FrozenWhy describes the reason as text, which
	// includes current figures if a disk or the quota caused the freeze. Each field is empty if its value is unknown.
	FrozenSince time.Time `json:",omitzero"`
	FrozenBy    FrozenBy  `json:",omitempty"`
	FrozenWhy   string    `json:",omitempty"`
	// OwnRoom is true if the indexer is frozen, but has kept room for the publishers that announce directly. Only the members of a pool
	// that follows another index do that. OwnOnly is true while it uses that room, and accepts no other publishers. FrozenSince,
	// FrozenBy and FrozenWhy then describe that state, unless Frozen is true.
	OwnRoom bool `json:",omitzero"`
	OwnOnly bool `json:",omitzero"`
	// FreezePercent is the disk usage at which the indexer freezes, or negative if it never freezes automatically. It is the configured
	// value, minus the room that is kept for OwnRoom. A disk's reserve may freeze it earlier; see Disk.Limit.
	FreezePercent float64
	// Usage is the highest usage of any disk or the quota, in percent, or -1 if it is unknown.
	Usage float64
	// NearFreeze is true if the indexer is expected to freeze within a day, or if less than a tenth of the disk is left
	// before it freezes.
	NearFreeze bool
	// FreezeSeconds is the estimated time until the indexer freezes, at the growth rate of the last hour. It is nil if
	// the data is not growing.
	FreezeSeconds *float64 `json:",omitempty"`
	// Disks lists the file systems that the indexer writes to, starting with that of the data directory.
	Disks []Disk
	// StoredBytes is the size of the store on disk. QuotaBytes is the limit of the data directory, or 0 if there is none.
	StoredBytes int64
	QuotaBytes  int64 `json:",omitzero"`
	// SegmentRoom is the size of the segments that the indexer can still copy, as reports estimate it, or -1 if there is no limit.
	SegmentRoom int64 `json:",omitzero"`
	// SegmentBytes is the same estimate for the segments that it has. They take less space if they share multihashes.
	SegmentBytes int64 `json:",omitzero"`
	// SecretID is a fingerprint of the index secret with which a pool member copies segments, or "none". Other indexers omit it.
	SecretID string `json:",omitempty"`
	// QuotaUsage is the usage of the quota that is compared with FreezePercent. It includes the space that is reserved for
	// compactions.
	QuotaUsage float64 `json:",omitzero"`
	// LargestProviders lists the few providers with the most content on this indexer, the largest first. It is set only while the
	// indexer is frozen for lack of space, or NearFreeze is true.
	LargestProviders []ProviderSize `json:",omitempty"`
	// MultihashesPerSecond is the ingest rate over the last minute.
	MultihashesPerSecond float64
	// Publishers is the number of publishers with recorded progress. PendingAds is the total number of their
	// advertisements that are known but not yet done.
	Publishers int
	PendingAds int
	// Lookups describes the lookups of the last minute. It is nil if they are unknown.
	Lookups *Lookups `json:",omitempty"`
	// LostShare is the fraction of multihashes, from 0 to 1, whose index entries may have been lost to damage.
	//
	// Reindexing is the number of publishers whose ads still have to be reapplied (see Operator.Reindex), or nil if the
	// number is unknown.
	//
	// ReindexPassedOver is the number of publishers that cannot be reindexed. Either the indexer has stopped ingesting
	// the publisher's new ads (see RoleHolder), or the publisher no longer serves all its advertisements.
	LostShare         float64 `json:",omitzero"`
	Reindexing        *int    `json:",omitempty"`
	ReindexPassedOver int     `json:",omitzero"`
	// Copies lists the running transfers to and from other indexers.
	Copies []Copy `json:",omitempty"`
	// Finished is set only in a pool. This is an implementation detail of Signpost.
	Finished Transfers `json:",omitzero"`
	// Following describes the upstream indexes whose publishers the indexer also ingests (--follow).
	Following []Followed `json:",omitempty"`
	// Rules describes the policy and the denylist in effect.
	Rules *Rules `json:",omitempty"`
	// Conditions are the conditions of GET /signpost/v1/health, the most severe first.
	Conditions []health.Condition `json:",omitempty"`
}

// ProviderSize is the amount of one provider's content in an index.
type ProviderSize struct {
	Provider peer.ID
	Entries  uint64  // pairs of multihash and context ID; an estimate in a large index
	Share    float64 // fraction of all entries, from 0 to 1
}

// Rules identifies the settings that decide which content an indexer accepts and returns.
type Rules struct {
	// Policy is a digest of the indexer's own policy combined with the pool's. PoolPolicy is the same as in Coverage.
	Policy     string
	PoolPolicy string `json:",omitempty"`
	// Deleting is true if the indexer may still have content that the pool's policy deletes.
	Deleting bool `json:",omitzero"`
	// AnyPublisher is the value of Policy.Publish.
	AnyPublisher bool `json:",omitzero"`
	// Denylist is the SHA-256 of the denylist in hexadecimal, or empty if there is none.
	Denylist string `json:",omitempty"`
	// Reading is set only in a pool. This is an implementation detail of Signpost.
	Reading Reading `json:",omitzero"`
}

// Reading has the settings that apply to a publisher only while the indexer reads its chain for the other replicas.
//
// This is an implementation detail of Signpost.
type Reading struct {
	AdsAnHour, BytesAnHour int64 `json:",omitzero"` // the quota of each publisher
	HasMirror              bool  `json:",omitzero"`
}

// Lookups is a node's lookup rate and its 99th percentile latency in seconds.
type Lookups struct{ PerSecond, Seconds99 float64 }

// Copy describes a transfer of publishers' content from one indexer to another.
type Copy struct {
	From, To             peer.ID
	Publishers           int
	Since                time.Time // start of the transfer, or of the process if that is later
	Done                 float64   // fraction of the index that has been read, 0 to 1
	Multihashes          uint64    // number of multihashes copied after the time in Since
	MultihashesPerSecond float64
	SecondsLeft          float64 `json:",omitzero"`
	// Bytes is the estimated size of the whole transfer. This is an implementation detail of Signpost.
	Bytes uint64 `json:",omitzero"`
}

// UsageOf names the resource that s.Usage measures. It returns "quota" if the quota is fuller than every disk, and
// otherwise "disk".
func (s NodeStatus) UsageOf() string {
	if s.QuotaBytes > 0 && s.Usage > 0 && !slices.ContainsFunc(s.Disks, func(d Disk) bool { return d.Usage >= s.Usage }) {
		return "quota"
	}
	return "disk"
}

// Disk describes a file system that a node writes to.
type Disk struct {
	Dirs       []string // the node's directories on this file system
	UsedBytes  uint64
	TotalBytes uint64
	FreeBytes  uint64 // space that is available to the node
	// MinFreeBytes is the space that must stay free (the reserve). The node freezes when less than this is free.
	MinFreeBytes uint64
	Usage        float64 // percent
	// GrowthBytesPerSecond is the growth rate over the last minute. It is negative if usage is shrinking.
	GrowthBytesPerSecond float64
}

func hold(n Node, r *http.Request) error {
	text := r.URL.Query().Get("seconds")
	seconds, err := strconv.ParseFloat(text, 64)
	if err != nil || !(seconds > 0 && seconds <= MaxHold.Seconds()) {
		return fmt.Errorf("%w: seconds=%q: want a number above 0, at most %v", ErrBadRequest, text, MaxHold.Seconds())
	}
	reason := r.URL.Query().Get("reason")
	if len(reason) > maxHoldReason {
		return fmt.Errorf("%w: the reason has %d bytes, want at most %d", ErrBadRequest, len(reason), maxHoldReason)
	}
	return n.Hold(r.Context(), time.Duration(seconds*float64(time.Second)), api.PlainText(reason, 0))
}

const maxHoldReason = 512
