package admin

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// PoolMap records which indexers had which publishers when the assigner last polled them. The assigner stores it on the
// indexers. After a restart, the assigner uses the map to distinguish a new publisher from a publisher whose indexer is
// down.
//
// This is an implementation detail of Signpost.
type PoolMap struct {
	Version  uint64 // increases monotonically
	Time     time.Time
	Assigner peer.ID `json:",omitempty"`
	Members  []MappedMember
	// Unread is the number of further members of which the assigner knows nothing yet.
	Unread int `json:",omitzero"`
	// Added lists the members that operators have added outside the pool file, each in the syntax of a pool file line.
	Added []string `json:",omitempty"`
	// Replicas is the number of replicas that the pool keeps of each publisher by default.
	Replicas int `json:",omitzero"`
	// Summary replaces Members in the map of a large pool. It lists the members without their publishers.
	Summary []MemberSummary `json:",omitempty"`
	// Packed is the full PoolMap, including Members, as gzipped JSON. In a large pool, a few indexers store both Packed
	// and Summary, and the others store only Summary.
	Packed []byte `json:",omitempty"`
}

// MappedMember is one indexer of a PoolMap.
//
// This is an implementation detail of Signpost.
type MappedMember struct {
	ID         peer.ID
	Admin      string // base URL of its admin API
	Find       string `json:",omitempty"` // base URL of its find API
	Plain      bool   `json:",omitzero"`  // the indexer has no roles API
	Frozen     bool   `json:",omitzero"`
	Draining   bool   `json:",omitzero"` // an operator has requested a drain
	Publishers []MappedPublisher
	// HeldUntil is the time, by the assigner's clock, until which the indexer is guaranteed to stay frozen. See
	// Node.Hold.
	HeldUntil time.Time `json:",omitzero"`
	// AwayUntil is the time, by the assigner's clock, at which a restarting indexer expects to be back. See NodeStatus.AwaySeconds.
	AwayUntil time.Time `json:",omitzero"`
	// Replicas is the same as in Coverage.
	Replicas int `json:",omitzero"`
	// Zone is the same as in NodeStatus.
	Zone string `json:",omitempty"`
}

// MemberSummary is the short form of a MappedMember. It has only the fields that other indexers need.
//
// This is an implementation detail of Signpost.
type MemberSummary struct {
	ID    peer.ID `json:",omitempty"`
	Find  string  `json:",omitempty"`
	Plain bool    `json:",omitzero"`
}

// MappedPublisher records an indexer's role for one publisher. Its fields are those of PublisherRole when the map was made.
//
// This is an implementation detail of Signpost.
type MappedPublisher struct {
	Publisher peer.ID
	Role      Role
	Log       *Log    `json:",omitempty"`
	Continued peer.ID `json:",omitempty"`
	Mark      string  `json:",omitempty"`
	Height    uint64  `json:",omitzero"`
	Unsure    bool    `json:",omitzero"`
	Addr      string  `json:",omitempty"`
}
