// Package admin implements the admin API of an indexer, for assigners and operators.
//
// Both the indexer and the HTTP [Client] implement [Indexer], so callers need not know whether the indexer runs in the
// same process. [NewHandler] serves an Indexer. Paths, status codes and error texts match those of storetheindex, the
// reference implementation, so either project's assigner can manage the other's indexers. Error responses also name the
// kind of error in the X-Signpost-Error header, so that errors.Is gives the same result on the client as on the server.
//
// The other interfaces are Signpost extensions:
//
//   - [Operator] maintains the store: size, garbage, compaction, checks and the removal of providers.
//   - [Registry] manages the policy, the publishers and their polling.
//   - [Node] reports load and disk usage, and unfreezes the indexer.
//   - [Snapshotter] leases checkpoints of the store.
//
// A listener accepts either authenticated callers or, on a loopback address, all callers except web pages. See
// [Access].
//
// The deprecated names are the server side, the pool file, and the API through which the assigner moves publishers.
//
// Callers may test for these sentinel errors: ErrNotAssigner, ErrAlreadyAssigned, ErrNotAssigned, ErrNotAllowed,
// ErrFrozen, ErrFreezeDisabled, ErrDiskFull, ErrHeld, ErrSyncRunning, ErrBusy, ErrNotFound, ErrBadRequest,
// ErrUnavailable, ErrNotSupported, ErrRefused, ErrUnauthorized and ErrForbidden.
package admin

import (
	"context"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
)

// Indexer is the interface through which an assigner manages an indexer. Implementations are safe for concurrent use,
// and their errors match the sentinels of this package.
type Indexer interface {
	// Status returns the indexer's peer ID, frozen state and disk usage.
	Status(ctx context.Context) (Status, error)
	// Assigned lists the publishers that are assigned to the indexer. It returns ErrNotAssigner if the indexer does not
	// accept assignments.
	Assigned(ctx context.Context) ([]Assignment, error)
	// Preferred lists the publishers that are not assigned to the indexer but have data there. It returns
	// ErrNotAssigner if the indexer does not accept assignments.
	Preferred(ctx context.Context) ([]peer.ID, error)
	// Assign tells the indexer to ingest the publisher's advertisements. The assignment is stored before Assign
	// returns, but syncing starts only with the next announce. It may return ErrAlreadyAssigned, ErrNotAllowed,
	// ErrFrozen or ErrNotAssigner.
	Assign(ctx context.Context, publisher peer.ID) error
	// Unassign tells the indexer to stop ingesting the publisher's advertisements. The indexer keeps the publisher's
	// data. It may return ErrNotAssigned or ErrNotAssigner.
	Unassign(ctx context.Context, publisher peer.ID) error
	// Handoff tells the indexer to ingest the publisher's chain, starting where a frozen indexer stopped. It returns
	// ErrNotFound if the frozen indexer does not know the publisher, and ErrUnavailable if the frozen indexer cannot be
	// queried. It may also return ErrAlreadyAssigned, ErrNotAllowed or ErrNotAssigner. A failed call can be retried.
	Handoff(ctx context.Context, publisher peer.ID, h Handoff) error
	// Freeze stops the indexer from storing multihashes until an operator or the assigner unfreezes it. It is
	// idempotent. It returns ErrFreezeDisabled if the indexer is configured never to freeze.
	Freeze(ctx context.Context) error
	// Sync starts a manual sync of the publisher's chain in the background. It returns ErrSyncRunning if a manual sync
	// of that publisher is already running.
	Sync(ctx context.Context, publisher peer.ID, o SyncOptions) error
	// Syncs lists the publishers with a running manual sync.
	Syncs(ctx context.Context) ([]peer.ID, error)
}

// Status is the state of an indexer.
type Status struct {
	// Frozen is true if the indexer stores no new multihashes and accepts no assignments.
	Frozen bool
	// ID is the indexer's own peer ID.
	ID peer.ID
	// Usage is the file system usage in percent, from 0 to 100, or -1 if it is unknown.
	Usage float64
	// Capabilities lists the extensions to storetheindex's API that the indexer supports.
	Capabilities []string `json:",omitempty"`
}

// Assignment names a publisher that is assigned to an indexer. If the publisher was handed off by a frozen indexer, the
// Continued field is that indexer's peer ID.
type Assignment struct {
	Publisher peer.ID
	Continued peer.ID `json:",omitempty"`
}

// Handoff identifies the frozen indexer from which another indexer takes over a publisher. It holds the frozen
// indexer's peer ID and the base URL of its find API.
type Handoff struct {
	FrozenID  peer.ID
	FrozenURL string
}

// SyncOptions configures a manual sync.
type SyncOptions struct {
	// Addr is the publisher's address. If it is nil, the last known address is used.
	Addr multiaddr.Multiaddr
	// Depth is the maximum number of advertisements to walk back. 0 selects the indexer's configured limit, and -1
	// means no limit.
	Depth int
	// Resync also reprocesses advertisements that have already been applied.
	Resync bool
	// Ad optionally names the advertisement at which the sync stops. Only newer advertisements are applied or
	// reprocessed. Ad and all older ones are marked done.
	Ad cid.Cid
}
