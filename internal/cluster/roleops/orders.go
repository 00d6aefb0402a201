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
	Source  uint   // an index in Order.Others, because encoding a peer ID for each segment would be most of the cost of a large order
	Items   uint32 // their number at the source, on which the memory for the copy depends
	Bytes   uint64 // the estimated size of what the target does not have yet
}

// Census is what only an assigner can tell a reader about the other members.
type Census struct {
	// Available and Replicated are the same as in placement.Census.
	Available, Replicated segment.Lengths `json:",omitempty"`
	// Lost lists the members that have been given up, although they may have had items that no other has. The reader lists them in
	// admin.Log.Replaces once it has stored everything up to a head that it has fetched since.
	Lost []LostMember `json:",omitempty"`
}

// LostMember is an element of Census.Lost.
type LostMember struct {
	ID      peer.ID
	Remains Remains
	// HasUnknownItems is true if the member had items whose entries the reader does not have.
	HasUnknownItems bool `json:",omitzero"`
	// WasReading is true if the member was fetching the chain itself.
	WasReading bool `json:",omitzero"`
}

// Remains describes the chain as a member last knew it. Assigners pass it on, and only a reader interprets it.
type Remains struct {
	// Checkpoint is an advertisement that a new log must have. Otherwise the member's items may be of a branch that no longer exists.
	Checkpoint string `json:",omitempty"`
	// Unreadable grows whenever the log gets items that reading the chain again would not bring back.
	Unreadable uint64 `json:",omitzero"`
	// Digest summarizes the advertisements that have live items at the checkpoint. It is 0 if it cannot be compared with another log's.
	Digest uint64 `json:",omitzero"`
	// Failing has fingerprints of a few advertisements that the member has failed to fetch. A reader need not wait for those.
	Failing []uint64 `json:",omitempty"`
}

// NoSecret is the value of admin.NodeStatus.SecretID at a pool member that has no index secret, and so cannot copy segments.
const NoSecret = "none"
