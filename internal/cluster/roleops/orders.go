package roleops

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// This file defines how an assigner tells an indexer which segments to copy and to drop. Each request lists all that the indexer is to do,
// and replaces the preceding one. Any order is safe at any time, so an assigner need not track their outcome. It repeats them until the
// reports show their effect.

// OrdersPath is the route on the admin port. It accepts a list of orders.
const OrdersPath = "/signpost/v1/roles/orders"

const (
	// MaxOrderedSegments limits the orders in one request, and the segments that they copy or drop. MaxOrdersBytes limits its size.
	MaxOrderedSegments = 1 << 16
	MaxOrdersBytes     = 32 << 20
	// OrdersValidFor is how long an indexer starts work for a list of orders. An assigner repeats it several times within that period.
	OrdersValidFor = 30 * time.Second
)

// Order is what an indexer is to do about one publisher.
type Order struct {
	Publisher peer.ID
	// Quorum is what other members must promise before the indexer deletes anything, and Others lists those that have the publisher.
	Quorum placement.Quorum
	Others []peer.ID `json:",omitempty"`

	// These fields correspond to the values of placement.Verb.
	Disown  bool         `json:",omitzero"`
	Copies  []Copy       `json:",omitempty"`
	Abandon []segment.ID `json:",omitempty"`
	Drop    []segment.ID `json:",omitempty"`

	// Census is set for the reader, if it may have items to adopt, replace or kill.
	Census *Census `json:",omitempty"`
}

// Copy asks for the items of a segment that another member has.
type Copy struct {
	Segment segment.ID
	Source  peer.ID
	Items   uint32 // their number at the source, on which the memory for the copy depends
}

// Census is what only an assigner can tell a reader about the other members.
type Census struct {
	// Available and Replicated are the same as in placement.Census.
	Available, Replicated segment.Lengths `json:",omitempty"`
	// Lost lists the members that have been given up, although they may have had items that no other has. The reader lists them in
	// admin.PublisherRole.Replaces once it has stored everything up to a head that it has fetched since.
	Lost []peer.ID `json:",omitempty"`
	// Excused has the values that are in admin.Log.Failing of all lost owners. The reader need not wait for those advertisements.
	Excused []uint64 `json:",omitempty"`
}
