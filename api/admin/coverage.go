package admin

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Coverage is the response to GET /signpost/v1/coverage. It describes what an indexer stored of each publisher
// at the time given in AsOf.
//
// This is an implementation detail of Signpost.
type Coverage struct {
	ID      peer.ID
	Version string // as in Roles
	AsOf    time.Time
	Frozen  bool
	// HeldSeconds is the time after AsOf for which the indexer is guaranteed to stay frozen, whether or not it is
	// running. See Node.Hold.
	HeldSeconds float64 `json:",omitzero"`
	// Unwritable is true if the indexer cannot apply changes, as in NodeStatus, or if the store's rows are damaged.
	// The indexer's results may then include removed content.
	Unwritable bool `json:",omitzero"`
	// Incomplete is true if the indexer has lost content that another member may have, and an operator has marked its store as
	// complete. Its lookups do not reveal that loss, so it replaces no other indexer until it has repaired it.
	Incomplete bool `json:",omitzero"`
	// Damaged is true if the store has damage that is not repaired yet. The lookups that it affects fail.
	Damaged bool `json:",omitzero"`
	// Zone is the same as in NodeStatus.
	Zone string `json:",omitempty"`
	// Releasing is true if the indexer may delete content that this report lists. Frontends then query all replicas.
	Releasing bool `json:",omitzero"`
	// Rules identifies the settings that decide which results the indexer returns: its policy, its denylist, and whether it
	// returns private addresses. Frontends divide lookups among replicas only if all indexers report the same value.
	Rules string `json:",omitempty"`
	// PoolPolicy identifies the version of the pool's policy that the indexer applies. It is empty if there is none.
	PoolPolicy string `json:",omitempty"`
	// Replicas is the pool's number of replicas. It is set only if both of these are true: the pool has at least 2
	// replicas, and the Publishers list describes all of the indexer's content.
	//
	// If Replicas is set, the pool reports content as indexed only after other indexers have it too, or after a recent
	// Coverage lists it. A frontend may therefore keep using this Coverage when the indexer stops responding.
	Replicas   int                `json:",omitzero"`
	Publishers []CoveredPublisher // sorted by publisher
	// Cursor identifies the list of publishers, and the process that reported it.
	Cursor string `json:",omitempty"`
	// Since is set only if the response is a delta, and is then the cursor in the request. Publishers then lists only the
	// entries that have changed since that cursor, and Removed lists the publishers that no longer have an entry. Removed
	// may include publishers that the client has never seen. All other fields are complete.
	Since   string    `json:",omitempty"`
	Removed []peer.ID `json:",omitempty"`
	// More is true if the response is only one page of the list. The changes since its Cursor are the next page.
	More bool `json:",omitzero"`
}

// CoveredPublisher is what an indexer has of one publisher.
//
// This is an implementation detail of Signpost.
type CoveredPublisher struct {
	Publisher peer.ID
	Role      Role
	// Log is nil if the indexer shares no logs with others, so that none can stand in for it.
	Log *Log `json:",omitempty"`
	// Mark, Height and Unsure are the same as in PublisherRole.
	Mark   string `json:",omitempty"`
	Height uint64 `json:",omitzero"`
	Unsure bool   `json:",omitzero"`
	// Unreachable is true if the indexer's last attempt to reach the publisher failed. Hidden is true if those attempts have failed
	// for so long that its lookups omit the content.
	Unreachable bool `json:",omitzero"`
	Hidden      bool `json:",omitzero"`
	// Releasing is true if the indexer may have deleted this replica since the report, because other indexers have its content and
	// its removals.
	Releasing bool `json:",omitzero"`
}
