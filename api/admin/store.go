package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Paths of the Operator interface. All but /removeprovider/ are Signpost extensions.
//
// This is an implementation detail of Signpost.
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
	// MarkWhole declares a damaged index complete. While the index is damaged, a lookup that finds nothing in a damaged
	// part returns an error. After MarkWhole, such a lookup returns 404 again. Unless force is true, MarkWhole returns
	// ErrBusy while a sync that an operator requested is running.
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
	Postings         uint64  // index entries (multihash and record pairs) that were not removed
	Records          uint64  // (provider, context ID) pairs
	Garbage          uint64  // index entries of removed records, not yet reclaimed
	Multihashes      uint64  // distinct, estimated
	MultihashesError float64 // relative standard error of the estimate
	Bytes            StoreBytes
	RemovedProviders int       // removed providers whose records are not yet deleted
	LostShare        float64   // fraction of multihashes whose index entries may be lost, 0 to 1
	Job              *StoreJob `json:",omitempty"` // the running job, or the last one
}

// StoreBytes breaks down the size of a store. The Records and Ledger sizes are estimates, and are included in the Rows
// size.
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

// Reindexed is the result of Reindex. It counts the publishers that are reprocessed from their first advertisement, and
// the publishers that are skipped. Lost content of skipped publishers cannot be restored.
type Reindexed struct {
	Publishers int
	// PassedOver is the number of publishers that have ads on this node but are skipped. A publisher is skipped if it
	// has no known address, is not assigned to this node, or has moved to other indexers (see RoleHolder).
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
	block, err := boolParam(r, "block")
	if block && h.cfg.Registry == nil {
		err = kindError{ErrNotSupported, "this indexer cannot block a provider: repeat the removal without the block parameter"}
	} else if block {
		err = h.cfg.Registry.Block(r.Context(), provider)
	}
	if err != nil {
		return nil, err
	}
	return nil, h.cfg.Operator.RemoveProvider(r.Context(), provider)
}
