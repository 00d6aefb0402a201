package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/userinput"
)

// Paths of the Node interface, which are Signpost extensions. Freezing uses storetheindex's path, /freeze.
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
	// Unfreeze tells the indexer to resume ingestion and to fetch the content that it skipped, except for publishers
	// that it has closed. It is idempotent. It returns ErrDiskFull if the indexer would freeze again immediately, and
	// ErrHeld while a hold is in effect.
	Unfreeze(ctx context.Context) error
	// Hold freezes the indexer for the duration d, at most MaxHold. Neither a request nor a restart ends the freeze
	// earlier. Frontends rely on that when they respond without querying the indexer, so a later call can extend the
	// hold but not shorten it. The hold is durable when Hold returns nil.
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
	// FrozenByQuota means that the store reached FreezePercent of its quota.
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
	// Started is the start time of the process, so it changes with each restart.
	Started time.Time `json:",omitzero"`
	Frozen  bool
	// HeldSeconds is the remaining time during which the indexer cannot be unfrozen.
	HeldSeconds float64 `json:",omitzero"`
	// PoolMapVersion is the version of the pool map that the indexer stores, or 0 if it has none.
	PoolMapVersion uint64 `json:",omitzero"`
	// Replicas is the same as Coverage.Replicas.
	Replicas int `json:",omitzero"`
	// FrozenSince is when the indexer froze, and FrozenBy is the reason. FrozenWhy describes the reason, with current
	// figures if it is a disk or the quota. Each is empty if it is unknown.
	FrozenSince time.Time `json:",omitzero"`
	FrozenBy    FrozenBy  `json:",omitempty"`
	FrozenWhy   string    `json:",omitempty"`
	// FreezePercent is the configured disk usage at which the indexer freezes, or negative if it never freezes
	// automatically. A disk's reserve may freeze it earlier; see Disk.Limit.
	FreezePercent float64
	// Usage is the highest usage of any disk or the quota, in percent, or -1 if it is unknown.
	Usage float64
	// NearFreeze is true if the indexer will freeze within a day, or after another tenth of the disk is used.
	NearFreeze bool
	// FreezeSeconds is the estimated time until the indexer freezes, at the growth rate of the last hour. It is nil if
	// the data is not growing.
	FreezeSeconds *float64 `json:",omitempty"`
	// Disks lists the file systems that the indexer writes to, starting with that of the data directory.
	Disks []Disk
	// StoredBytes is the size of the store on disk. QuotaBytes is its limit, or 0 if there is none.
	StoredBytes int64
	QuotaBytes  int64 `json:",omitzero"`
	// MultihashesPerSecond is the ingest rate over the last minute.
	MultihashesPerSecond float64
	// Publishers is the number of publishers with recorded progress. PendingAds is the total number of their
	// advertisements that are known but not yet done.
	Publishers int
	PendingAds int
	// Lookups describes the lookups of the last minute. It is nil if they are unknown.
	Lookups *Lookups `json:",omitempty"`
	// LostShare is the fraction of multihashes, from 0 to 1, whose postings may have been lost to damage. Reindexing is
	// the number of publishers whose ads still have to be reapplied (see Operator.Reindex), or nil if that is unknown.
	// ReindexPassedOver is the number of those that cannot be reindexed, because the indexer has become a holder or the
	// publisher no longer serves all its advertisements.
	LostShare         float64 `json:",omitzero"`
	Reindexing        *int    `json:",omitempty"`
	ReindexPassedOver int     `json:",omitzero"`
	// Copies lists the running transfers to and from other indexers.
	Copies []Copy `json:",omitempty"`
	// Following describes the indexes that the indexer follows.
	Following []Followed `json:",omitempty"`
	// Conditions are the conditions of GET /signpost/v1/health, the most severe first.
	Conditions []health.Condition `json:",omitempty"`
}

// Lookups is a node's lookup rate and its 99th percentile latency in seconds.
type Lookups struct{ PerSecond, Seconds99 float64 }

// Copy describes a transfer of publishers' content from one indexer to another.
type Copy struct {
	From, To             peer.ID
	Publishers           int
	Since                time.Time // start of the transfer, or of the process if that is later
	Done                 float64   // fraction of the index that has been read, 0 to 1
	Multihashes          uint64    // number copied since that time
	MultihashesPerSecond float64
	SecondsLeft          float64 `json:",omitzero"`
}

// UsageOf returns what Usage refers to: "quota" if the quota is fuller than every disk, and otherwise "disk".
func (s NodeStatus) UsageOf() string {
	if s.QuotaBytes > 0 && s.Usage > 0 && !slices.ContainsFunc(s.Disks, func(d Disk) bool { return d.Usage >= s.Usage }) {
		return "quota"
	}
	return "disk"
}

// Disk describes a file system that a node writes to.
type Disk struct {
	Dirs       []string // the node's directories on it
	UsedBytes  uint64
	TotalBytes uint64
	FreeBytes  uint64 // space that is available to the node
	// MinFreeBytes is the reserve. The node freezes when less than this is free.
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

// Paths of the Operator interface. All but /removeprovider/ are Signpost extensions.
const (
	StorePath      = "/signpost/v1/store"
	StoreJobPath   = "/signpost/v1/store/" // followed by the JobKind
	reindexPath    = "/signpost/v1/store/reindex"
	markWholePath  = "/signpost/v1/store/mark-whole"
	removeProvider = "/removeprovider/"
)

// Operator maintains an indexer's store. Both the indexer and Client implement it. It is safe for concurrent use.
type Operator interface {
	// Store returns the size of the store and the amount of garbage in it.
	Store(ctx context.Context) (StoreStatus, error)
	// StartJob starts a background job on the whole store. Store reports the job's state. StartJob returns ErrBusy if a
	// job is running, and ErrBadRequest for an unknown kind.
	StartJob(ctx context.Context, kind JobKind) error
	// Reindex tells the indexer to reapply all advertisements of every publisher, to restore what a repair has dropped.
	// NodeStatus.Reindexing reports the progress. The request is durable when Reindex returns nil. Calling it again
	// restarts from the beginning. It returns ErrFrozen if the indexer is frozen.
	Reindex(ctx context.Context) (Reindexed, error)
	// MarkWhole declares a damaged index complete. Lookups that find nothing where postings were lost then return 404
	// again, instead of an error. Unless force is set, it returns ErrBusy while a sync that an operator requested is
	// running.
	MarkWhole(ctx context.Context, force bool) error
	// RemoveProvider removes a provider and all its content. The content disappears from lookups before RemoveProvider
	// returns, and its disk space is reclaimed later. It returns ErrNotFound for an unknown provider.
	RemoveProvider(ctx context.Context, provider peer.ID) error
}

// JobKind is a kind of background job on the whole store.
type JobKind string

const (
	// JobCompact reclaims as much space as possible, and merges the index so that a lookup needs a single read.
	JobCompact JobKind = "compact"
	// JobCheck reads the whole store and reports any damage.
	JobCheck JobKind = "check"
	// JobRepair removes damaged parts of the index and reports them.
	JobRepair JobKind = "repair"
)

// StoreStatus is the response to GET /signpost/v1/store. Sizes are bytes on disk.
type StoreStatus struct {
	Postings         uint64  // multihashes that were stored and not removed
	Records          uint64  // (provider, context ID) pairs
	Garbage          uint64  // postings of removed records that are not yet reclaimed
	Multihashes      uint64  // distinct, estimated
	MultihashesError float64 // relative standard error of the estimate
	Bytes            StoreBytes
	RemovedProviders int       // removed providers whose records are not yet swept
	LostShare        float64   // fraction of multihashes whose postings may be lost, 0 to 1
	Job              *StoreJob `json:",omitempty"` // the running job, or the last one
}

// StoreBytes breaks down the size of a store. Records and Ledger are estimated parts of Rows.
type StoreBytes struct {
	Total, Postings, Rows, Records, Ledger, Log, Obsolete int64
}

// StoreJob describes a running or finished job.
type StoreJob struct {
	Kind    JobKind
	Started time.Time
	Ended   time.Time `json:",omitzero"`  // zero while it runs
	Error   string    `json:",omitempty"` // why it failed
	Damages int       `json:",omitempty"` // number of problems found or repaired
	Damage  []string  `json:",omitempty"` // one line each for the first MaxDamage problems
}

// Reindexed is the result of Reindex: the number of publishers that are reprocessed from their first advertisement, and
// the number that are skipped. Lost content of skipped publishers cannot be restored.
type Reindexed struct {
	Publishers int
	// PassedOver counts the publishers that have ads here but are skipped, because they have no known address, are not
	// assigned to this node, or were closed here and continue on other indexers.
	PassedOver int
}

// MaxDamage is the maximum length of StoreJob.Damage.
const MaxDamage = 100

// Running reports whether the job is still running. It returns false for a nil job.
func (j *StoreJob) Running() bool { return j != nil && j.Ended.IsZero() }

// MarshalJSON returns the default JSON encoding of the struct.
func (j StoreJob) MarshalJSON() ([]byte, error) {
	type plain StoreJob
	return json.Marshal(plain(j))
}

// removeProvider removes a provider. If the block parameter is set, it blocks the provider first, so that
// no new advertisement brings its content back.
func (h *handler) removeProvider(r *http.Request, provider peer.ID) (any, error) {
	block, err := yes(r, "block")
	if block && h.cfg.Registry == nil {
		err = kindError{ErrNotSupported, "this indexer cannot block a provider: remove it without block"}
	} else if block {
		err = h.cfg.Registry.Block(r.Context(), provider)
	}
	if err != nil {
		return nil, err
	}
	return nil, h.cfg.Operator.RemoveProvider(r.Context(), provider)
}

// SnapshotPath is the path for creating a checkpoint. SnapshotPath/ID renews or ends one. It is a Signpost extension.
const SnapshotPath = "/signpost/v1/snapshot"

// Snapshotter leases checkpoints of an indexer's store to a process on the same machine. Both the indexer and Client
// implement it. It is safe for concurrent use.
type Snapshotter interface {
	// BeginSnapshot creates a checkpoint. The caller must renew it within LeaseSeconds, and end it after use. It
	// returns ErrBusy while another checkpoint is in use.
	BeginSnapshot(ctx context.Context) (Checkpoint, error)
	// RenewSnapshot restarts the lease. It returns ErrNotFound if the lease has expired, in which case the files have
	// been deleted.
	RenewSnapshot(ctx context.Context, id string) error
	// EndSnapshot deletes the checkpoint. It returns ErrNotFound if the checkpoint no longer exists.
	EndSnapshot(ctx context.Context, id string) error
}

// Checkpoint is a point-in-time copy of a node's store, for a process on the same machine. Its files are immutable, and
// most are hard links to the store's files.
type Checkpoint struct {
	ID           string
	Dir          string // directory of the checkpoint
	DataDir      string // the node's data directory
	LeaseSeconds float64
	Time         time.Time // the checkpoint includes all earlier commits
	Node         peer.ID
	Format       int    // version of the store format
	Secret       string // identifies the index secret without revealing it
	Postings     uint64
	Records      uint64
	Marks        []CheckpointMark `json:",omitempty"`
}

// CheckpointMark is a publisher's progress in a checkpoint: Ad and all older advertisements are done.
type CheckpointMark struct {
	Publisher peer.ID
	Ad        string
}

// Paths of the IngestOperator interface, which are Signpost extensions.
const (
	progressPath = "/signpost/v1/progress/" // followed by the publisher
	adsPath      = "/signpost/v1/ads/"      // {ad}/requeue, {ad}/skip

	// MaxTrouble is the maximum length of Progress.Delayed.
	MaxTrouble = 100
	// maxReason limits the length of the reason for skipping an advertisement.
	maxReason = 500
	// maxCIDText limits the length of a CID in a path, because base58 decoding takes quadratic time.
	maxCIDText = 512
)

// IngestOperator inspects and controls an indexer's ingestion. Both the indexer and Client implement it. It is safe for
// concurrent use.
type IngestOperator interface {
	// Progress reports how far the indexer has applied a publisher's chain, and what delays it. It returns ErrNotFound
	// for an unknown publisher.
	Progress(ctx context.Context, publisher peer.ID) (Progress, error)
	// Requeue tells the indexer to retry a rejected advertisement in the background. It returns ErrNotFound if the
	// advertisement was not rejected, and ErrBusy while an operator's sync of the publisher is running.
	Requeue(ctx context.Context, ad cid.Cid) error
	// Skip tells the indexer to give up on a pending advertisement, or on the gap that starts at ad, and to record the
	// reason. It returns ErrNotFound if ad is neither.
	Skip(ctx context.Context, publisher peer.ID, ad cid.Cid, reason string) error
}

// Progress is the response to GET /signpost/v1/progress/{publisher}. CIDs are strings, which are empty if undefined.
type Progress struct {
	Publisher peer.ID
	Addrs     []string `json:",omitempty"` // known addresses, the primary first
	// Mark is the newest ad such that it and all older ads have an outcome. Durable is the mark that would survive a
	// power loss.
	Mark     string    `json:",omitempty"`
	MarkTime time.Time `json:",omitzero"`
	Durable  string    `json:",omitempty"`
	Above    int       // ads newer than Mark that have an outcome
	Pending  int       // ads waiting to be applied
	// Delayed lists up to MaxTrouble pending ads that have failed, oldest first. Gaps lists the gaps in the chain,
	// newest first.
	Delayed []Trouble `json:",omitempty"`
	Gaps    []Trouble `json:",omitempty"`
	// NeverFetched is true if the publisher was announced but has never served a valid head.
	NeverFetched bool `json:",omitempty"`
	// NextTry is when the indexer will retry an unreachable publisher.
	NextTry time.Time `json:",omitzero"`
	// LastError is the publisher's most recent error.
	LastError     string    `json:",omitempty"`
	LastErrorTime time.Time `json:",omitzero"`
	// Running describes the current session, if any.
	Running *Session `json:",omitempty"`
}

// Trouble describes an advertisement that the indexer could not fetch, and when it will retry.
type Trouble struct {
	Ad       string
	Attempts int       `json:",omitempty"`
	Since    time.Time `json:",omitzero"`
	Next     time.Time `json:",omitzero"`
	Reason   string    `json:",omitempty"`
}

// Session holds the counters of a running sync session.
type Session struct {
	Since       time.Time
	Scanned     int   // ads visited by the walk
	Done        int   // ads that received an outcome
	Failed      int   // failed attempts
	Bytes       int64 // of entries fetched
	Multihashes int
	CurrentAd   string `json:",omitempty"`
}

func adAction(r *http.Request, op IngestOperator) error {
	text, action, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, adsPath), "/")
	ad, err := cid.Decode(text[:min(len(text), maxCIDText)]) // decoding takes quadratic time
	if err != nil || len(text) > maxCIDText {
		return kindError{ErrBadRequest, "Cannot decode advertisement cid"}
	}
	switch action {
	case "requeue":
		return op.Requeue(r.Context(), ad)
	case "skip":
		query := r.URL.Query()
		publisher, err := userinput.PeerID(query.Get("publisher"))
		if err != nil {
			return kindError{ErrBadRequest, "specify the publisher of the chain: ?publisher=<peer ID>"}
		}
		reason := query.Get("reason")
		if reason == "" || len(reason) > maxReason {
			return kindError{ErrBadRequest, "specify a reason of at most 500 bytes: ?reason=<text>"}
		}
		return op.Skip(r.Context(), publisher, ad, reason)
	}
	return kindError{ErrNotFound, "unknown action for an advertisement: want requeue or skip"}
}
