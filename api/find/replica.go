package find

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// ReplicaProgress describes how far one indexer has applied a chain in a replicated pool. Frontends and assigners
// combine the progress of all replicas to choose the LastAdvertisement that the pool reports. They choose an
// advertisement that stays indexed if any one indexer crashes.
//
// This is an implementation detail of Signpost.
type ReplicaProgress struct {
	Indexer peer.ID
	Zone    string `json:",omitempty"` // the indexer's zone
	// Replicas is the number of replicas that the pool keeps.
	Replicas int
	// Checkpoints are the current checkpoint and some earlier ones, newest first.
	Checkpoints []Checkpoint `json:",omitempty"`
	// Partial is true if the indexer has yet to get the content of recent advertisements, or has just returned from an outage. Such an
	// indexer is not counted as a replica when checkpoints are combined.
	Partial bool `json:",omitempty"`
}

// Checkpoint is an advertisement that an indexer has applied, together with all older ones.
//
// This is an implementation detail of Signpost.
type Checkpoint struct {
	Ad cid.Cid
	// Height is the number of advertisements in the chain up to and including Ad.
	Height uint64
	// Time is when the indexer reached the checkpoint, by its own clock. AgeSeconds is the time since then.
	Time       time.Time
	AgeSeconds float64
}
