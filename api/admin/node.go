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

// Paths about a node as a whole, ours. Freezing has the reference's path,
// /freeze.
const (
	NodePath     = "/signpost/v1/node"
	unfreezePath = "/signpost/v1/unfreeze"
	holdPath     = "/signpost/v1/hold"
)

// Node has the methods about an indexer as a whole, for operators and the assigner. The indexer
// implements it, and so does the Client. It is safe for concurrent use.
type Node interface {
	// Node says how loaded and how full the indexer is, and whether and why it is frozen.
	Node(ctx context.Context) (NodeStatus, error)
	// Unfreeze has the indexer take content again, and fetch what it has skipped, except content of
	// publishers that it has closed. Unfreezing an indexer that is not frozen is no error.
	// ErrDiskFull if the indexer would freeze again at once. ErrHeld until the time of a Hold is
	// over.
	Unfreeze(ctx context.Context) error
	// Hold freezes the indexer for a time from now, at most MaxHold. Neither a request nor a
	// restart ends the freeze earlier. Frontends rely on that when they answer without asking the
	// indexer, so a later Hold can lengthen the time but not shorten it. The hold is on disk when
	// Hold returns nil.
	Hold(ctx context.Context, d time.Duration, reason string) error
}

// MaxHold is how long a node can be held by one request.
const MaxHold = time.Hour

// FrozenBy tells why an indexer froze.
type FrozenBy string

const (
	// FrozenByPercent: a file system was used to FreezePercent.
	FrozenByPercent FrozenBy = "percent"
	// FrozenByFree: less was free than has to stay free.
	FrozenByFree FrozenBy = "free"
	// FrozenByQuota: the store had FreezePercent of its quota.
	FrozenByQuota FrozenBy = "quota"
	// FrozenByRequest: an operator or an assigner requested it.
	FrozenByRequest FrozenBy = "request"
	// FrozenByMaintenance: a Hold froze it.
	FrozenByMaintenance FrozenBy = "maintenance"
)

// NodeStatus is the answer of GET /signpost/v1/node. Usage and disks are those
// of the last check, at most ten seconds ago.
type NodeStatus struct {
	ID      peer.ID
	Version string `json:",omitempty"` // of the program
	// Started is when this process of it began: another time, another process.
	Started time.Time `json:",omitzero"`
	Frozen  bool
	// HeldSeconds is for how long no request can unfreeze the indexer.
	HeldSeconds float64 `json:",omitzero"`
	// PoolMapVersion is the version of the pool map that the indexer stores, or 0 if it has none.
	PoolMapVersion uint64 `json:",omitzero"`
	// Replicas is that of Coverage.
	Replicas int `json:",omitzero"`
	// FrozenSince is when the indexer froze, FrozenBy tells why, and FrozenWhy says that in words,
	// with current figures if a disk or the quota is the cause.
	// They are empty if the indexer does not know.
	FrozenSince time.Time `json:",omitzero"`
	FrozenBy    FrozenBy  `json:",omitempty"`
	FrozenWhy   string    `json:",omitempty"`
	// FreezePercent is the configured disk usage at which the indexer freezes; negative: it never freezes
	// automatically. A disk's reserve may freeze it earlier: see Disk.Limit.
	FreezePercent float64
	// Usage is the largest of the disks and the quota, percent; -1 if unknown.
	Usage float64
	// NearFreeze says that a tenth of the disk or less than a day is left.
	NearFreeze bool
	// FreezeSeconds is the time until the indexer freezes if its data grow as in the last hour;
	// absent if they do not grow.
	FreezeSeconds *float64 `json:",omitempty"`
	// Disks are the file systems that the indexer writes to, that of the data directory first.
	Disks []Disk
	// StoredBytes is the size of the store on disk, and QuotaBytes its limit; 0: there is none.
	StoredBytes int64
	QuotaBytes  int64 `json:",omitzero"`
	// MultihashesPerSecond are those taken from entries, over the last minute.
	MultihashesPerSecond float64
	// Publishers are those with progress here, PendingAds the advertisements of
	// all of them that are known and not done.
	Publishers int
	PendingAds int
	// Lookups are those of the last minute; absent if they are not known.
	Lookups *Lookups `json:",omitempty"`
	// LostShare is the part of all multihashes of which postings may be lost to
	// damage, 0 to 1. Reindexing are the publishers whose ads are yet to be applied
	// again (Operator.Reindex); absent if the node does not know. ReindexPassedOver are
	// those of them that the node cannot apply again: it only holds them by now, or they do
	// not serve all their advertisements any more.
	LostShare         float64 `json:",omitzero"`
	Reindexing        *int    `json:",omitempty"`
	ReindexPassedOver int     `json:",omitzero"`
	// Copies are under way from this node to others, and from others to it.
	Copies []Copy `json:",omitempty"`
	// Conditions are those of GET /signpost/v1/health, the worst first.
	Conditions []health.Condition `json:",omitempty"`
}

// Lookups are how many lookups a node answers a second, and within how many seconds it answers 99 of
// 100.
type Lookups struct{ PerSecond, Seconds99 float64 }

// Copy is content of publishers that one indexer copies from another.
type Copy struct {
	From, To             peer.ID
	Publishers           int
	Since                time.Time // or since the node started
	Done                 float64   // part of the index that is read, 0 to 1
	Multihashes          uint64    // copied since then
	MultihashesPerSecond float64
	SecondsLeft          float64 `json:",omitzero"`
}

// UsageOf names what Usage is of: "quota" if that is fuller than any disk, else "disk".
func (s NodeStatus) UsageOf() string {
	if s.QuotaBytes > 0 && s.Usage > 0 && !slices.ContainsFunc(s.Disks, func(d Disk) bool { return d.Usage >= s.Usage }) {
		return "quota"
	}
	return "disk"
}

// Disk is a file system a node writes to, in bytes.
type Disk struct {
	Dirs       []string // the node's directories on it
	UsedBytes  uint64
	TotalBytes uint64
	FreeBytes  uint64 // what the node may still write
	// MinFreeBytes have to stay free, or the node freezes.
	MinFreeBytes uint64
	Usage        float64 // percent
	// GrowthBytesPerSecond is over the last minute; negative: it shrinks.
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
		return fmt.Errorf("%w: a reason of %d bytes, at most %d", ErrBadRequest, len(reason), maxHoldReason)
	}
	return n.Hold(r.Context(), time.Duration(seconds*float64(time.Second)), api.PlainText(reason, 0))
}

const maxHoldReason = 512

// Paths of what an operator asks of a node's store. /removeprovider/ is the
// reference's, the others are ours.
const (
	StorePath      = "/signpost/v1/store"
	StoreJobPath   = "/signpost/v1/store/" // and the kind of job
	reindexPath    = "/signpost/v1/store/reindex"
	markWholePath  = "/signpost/v1/store/mark-whole"
	removeProvider = "/removeprovider/"
)

// Operator has the methods about an indexer's store, for operators. The indexer implements it, and
// so does the Client. It is safe for concurrent use.
type Operator interface {
	// Store says how large the store is, and what of it is garbage.
	Store(ctx context.Context) (StoreStatus, error)
	// StartJob starts work on the whole store and returns; Store tells how it
	// goes. ErrBusy if a job is running, ErrBadRequest for an unknown kind.
	StartJob(ctx context.Context, kind JobKind) error
	// Reindex has the indexer apply all advertisements of every publisher again, to get back what a
	// repair has lost. NodeStatus.Reindexing tells when the indexer is done. The request is on disk
	// when Reindex returns nil. Another Reindex makes the indexer begin anew. ErrFrozen.
	Reindex(ctx context.Context) (Reindexed, error)
	// MarkWhole has the indexer answer 404 again to lookups that find nothing where postings were
	// lost. Before, it answers them with an error. ErrBusy while the indexer runs a sync that an
	// operator asked for, unless force is set.
	MarkWhole(ctx context.Context, force bool) error
	// RemoveProvider removes a provider's entry and all its content. Lookups do not find the
	// content when RemoveProvider returns; the store frees its disk space later. ErrNotFound.
	RemoveProvider(ctx context.Context, provider peer.ID) error
}

// JobKind names work on the whole store.
type JobKind string

const (
	// JobCompact gives back all space there is to be had and makes lookups read
	// one place.
	JobCompact JobKind = "compact"
	// JobCheck reads everything and names what is damaged.
	JobCheck JobKind = "check"
	// JobRepair takes damaged parts of the index away and names them.
	JobRepair JobKind = "repair"
)

// StoreStatus is the answer of GET /signpost/v1/store. Bytes are on disk.
type StoreStatus struct {
	Postings         uint64  // multihashes put and not removed
	Records          uint64  // (provider, context ID) pairs
	Garbage          uint64  // postings of removed records whose space is not back
	Multihashes      uint64  // distinct, estimated
	MultihashesError float64 // relative standard error of the estimate
	Bytes            StoreBytes
	RemovedProviders int       // whose records are not swept yet
	LostShare        float64   // part of all multihashes of which postings may be lost, 0 to 1
	Job              *StoreJob `json:",omitempty"` // running, or the last one
}

// StoreBytes are the bytes of a store by kind. Records and Ledger are estimated
// parts of Rows.
type StoreBytes struct {
	Total, Postings, Rows, Records, Ledger, Log, Obsolete int64
}

// StoreJob is a job that runs or has run.
type StoreJob struct {
	Kind    JobKind
	Started time.Time
	Ended   time.Time `json:",omitzero"`  // zero while it runs
	Error   string    `json:",omitempty"` // why it failed
	Damages int       `json:",omitempty"` // found by a check, or repaired
	Damage  []string  `json:",omitempty"` // the first MaxDamage of them, one a line
}

// Reindexed says how many publishers the indexer reads again from their first advertisement, and
// how many it passes over: it cannot get back what it has lost of these.
type Reindexed struct {
	Publishers int
	// PassedOver have ads here, and have no known address, are not assigned to this
	// node, or are closed here: they go on at others.
	PassedOver int
}

// MaxDamage is how many damages a StoreJob lists.
const MaxDamage = 100

// Running tells whether the job has not ended.
func (j *StoreJob) Running() bool { return j != nil && j.Ended.IsZero() }

// MarshalJSON is that of a struct.
func (j StoreJob) MarshalJSON() ([]byte, error) {
	type plain StoreJob
	return json.Marshal(plain(j))
}

// removeProvider removes a provider. If the request says so, it blocks the provider first, so that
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

// SnapshotPath is where checkpoints are begun; with / and an ID behind it, one of
// them is renewed and ended. It is ours.
const SnapshotPath = "/signpost/v1/snapshot"

// Snapshotter lends checkpoints of an indexer's store to a program on the same machine. The indexer
// implements it, and so does the Client. It is safe for concurrent use.
type Snapshotter interface {
	// BeginSnapshot makes a checkpoint for the caller. The caller has to renew it
	// before LeaseSeconds are over, and to end it. ErrBusy while another checkpoint is
	// in use.
	BeginSnapshot(ctx context.Context) (Checkpoint, error)
	// RenewSnapshot begins the lease anew. ErrNotFound if it was over: the files are
	// gone then.
	RenewSnapshot(ctx context.Context, id string) error
	// EndSnapshot removes the checkpoint. ErrNotFound if that is done.
	EndSnapshot(ctx context.Context, id string) error
}

// Checkpoint is a copy of a node's store at one moment, for a program on the
// same machine. Files do not change; most are links to those of the store.
type Checkpoint struct {
	ID           string
	Dir          string // of the copy
	DataDir      string // of the node
	LeaseSeconds float64
	Time         time.Time // all that was committed before is in the copy
	Node         peer.ID
	Format       int    // number of the store's format
	Secret       string // tells index secrets apart, and nothing of them
	Postings     uint64
	Records      uint64
	Marks        []CheckpointMark `json:",omitempty"`
}

// CheckpointMark is an ad of a publisher of which, and of all older ones,
// nothing is to be done in the copy.
type CheckpointMark struct {
	Publisher peer.ID
	Ad        string
}

// Paths of what an operator asks of a node's ingest, all ours.
const (
	progressPath = "/signpost/v1/progress/" // and the publisher
	adsPath      = "/signpost/v1/ads/"      // {ad}/requeue, {ad}/skip

	// MaxTrouble is how many delayed ads a Progress lists.
	MaxTrouble = 100
	// maxReason bounds the reason an operator gives.
	maxReason = 500
	// maxCIDText bounds a CID in a path: base58 takes time in the square of its length.
	maxCIDText = 512
)

// IngestOperator has the methods about an indexer's ingest, for operators. The indexer implements
// it, and so does the Client. It is safe for concurrent use.
type IngestOperator interface {
	// Progress tells how far the indexer has applied a publisher's chain, and what delays it.
	// ErrNotFound if the indexer does not know the publisher.
	Progress(ctx context.Context, publisher peer.ID) (Progress, error)
	// Requeue has the indexer apply an advertisement that it has rejected, in the background.
	// ErrNotFound if it has not rejected the advertisement, ErrBusy if it runs a sync of the
	// publisher that an operator asked for.
	Requeue(ctx context.Context, ad cid.Cid) error
	// Skip has the indexer give up a waiting advertisement, or the gap of the chain that begins at
	// ad. The indexer keeps the reason. ErrNotFound if it waits for neither.
	Skip(ctx context.Context, publisher peer.ID, ad cid.Cid, reason string) error
}

// Progress is the answer of GET /signpost/v1/progress/{publisher}. CIDs are
// text, empty for none.
type Progress struct {
	Publisher peer.ID
	Addrs     []string `json:",omitempty"` // where it was reached, the best first
	// Mark is the newest ad below which everything has its verdict, Durable the
	// same after a power loss now.
	Mark     string    `json:",omitempty"`
	MarkTime time.Time `json:",omitzero"`
	Durable  string    `json:",omitempty"`
	Above    int       // ads above the mark that have their verdict
	Pending  int       // ads that wait
	// Delayed are pending ads that have failed, at most MaxTrouble, the oldest
	// first; Gaps are places where the chain breaks off, the newest first.
	Delayed []Trouble `json:",omitempty"`
	Gaps    []Trouble `json:",omitempty"`
	// NeverFetched: the publisher was announced, and never showed a valid head.
	NeverFetched bool `json:",omitempty"`
	// NextTry is when the indexer asks a publisher again that it could not reach.
	NextTry time.Time `json:",omitzero"`
	// LastError is the last trouble with the publisher.
	LastError     string    `json:",omitempty"`
	LastErrorTime time.Time `json:",omitzero"`
	// Running is the session under way.
	Running *Session `json:",omitempty"`
}

// Trouble is an advertisement that the indexer could not fetch, and when it tries again.
type Trouble struct {
	Ad       string
	Attempts int       `json:",omitempty"`
	Since    time.Time `json:",omitzero"`
	Next     time.Time `json:",omitzero"`
	Reason   string    `json:",omitempty"`
}

// Session counts what a session with a publisher has done so far.
type Session struct {
	Since       time.Time
	Scanned     int   // ads passed walking back
	Done        int   // ads that got their verdict
	Failed      int   // tries that failed
	Bytes       int64 // of entries fetched
	Multihashes int
	CurrentAd   string `json:",omitempty"`
}

func adAction(r *http.Request, op IngestOperator) error {
	text, action, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, adsPath), "/")
	ad, err := cid.Decode(text[:min(len(text), maxCIDText)]) // decoding takes time in the square of the length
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
			return kindError{ErrBadRequest, "give the publisher of the chain: ?publisher=<peer ID>"}
		}
		reason := query.Get("reason")
		if reason == "" || len(reason) > maxReason {
			return kindError{ErrBadRequest, "give a reason of at most 500 bytes: ?reason=<text>"}
		}
		return op.Skip(r.Context(), publisher, ad, reason)
	}
	return kindError{ErrNotFound, "an advertisement can be told requeue or skip"}
}
