package admin

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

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
