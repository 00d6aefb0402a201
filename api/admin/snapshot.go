package admin

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// SnapshotPath is the path for creating a Checkpoint, a point-in-time copy of the store. SnapshotPath/ID renews its
// lease or deletes it. The path is a Signpost extension.
//
// This is an implementation detail of Signpost.
const SnapshotPath = "/signpost/v1/snapshot"

// Snapshotter creates point-in-time copies of an indexer's store (see Checkpoint) for a process on the same machine.
// Each copy has a lease, and is deleted unless that process renews the lease. Both the indexer and Client implement
// Snapshotter. It is safe for concurrent use.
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

// CheckpointMark records how much of a publisher's chain a Checkpoint contains. Ad and all older advertisements had
// been processed when the Checkpoint was created.
type CheckpointMark struct {
	Publisher peer.ID
	Ad        string
}
