package admin

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Coverage is the response to GET /signpost/v1/coverage. It describes the parts of publishers' chains that an indexer
// stored at the time given in AsOf.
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

// CoveredPublisher is the part of one publisher's chain that an indexer has.
//
// This is an implementation detail of Signpost.
type CoveredPublisher struct {
	Publisher peer.ID
	Role      Role
	Log       *Log `json:",omitempty"`
	Ranges    []Range
	// Spans, Borrowed and Layout are the same as in PublisherRole.
	Spans    []Range `json:",omitempty"`
	Borrowed []Range `json:",omitempty"`
	Layout   *Layout `json:",omitempty"`
	// Mark is the checkpoint: the newest ad in Ranges such that it and all older ads are processed. Height is the
	// number of ads from the start of the chain up to Mark.
	Mark   string `json:",omitempty"`
	Height uint64 `json:",omitzero"`
	// ExactHeight is true if Height was counted from the first ad. After an import, or a fork within content that was
	// copied from another indexer, it is an estimate.
	ExactHeight bool `json:",omitzero"`
	// EndHeight is the exact height of the newest ad whose content a holder stores, or 0 if that is unknown. A holder's Height is
	// greater if it has processed later ads without their content.
	EndHeight uint64 `json:",omitzero"`
	// Top is the chain height that another indexer must reach to have all content of a frozen owner. It is set only if
	// it is greater than Height.
	//
	// Gaps lists up to MaxOfferedAds missing ads. A missing section of the chain is represented by its newest ad. More
	// is true if the indexer is missing ads that Gaps does not list, because Gaps is truncated or Unsure is set.
	Top  uint64   `json:",omitzero"`
	Gaps []string `json:",omitempty"`
	More bool     `json:",omitzero"`
	// GapOffsets has an element for each of the first Gaps: the number of ads that the indexer has read after Mark, up to and including
	// that one. It is 0 for a missing section.
	GapOffsets []uint64 `json:",omitempty"`
	// Above, AboveHeight, BeyondGap and Unsure are the same as in PublisherRole.
	Above       uint64 `json:",omitzero"`
	AboveHeight uint64 `json:",omitzero"`
	BeyondGap   string `json:",omitempty"`
	Unsure      bool   `json:",omitzero"`
	// Ahead is the number of ads beyond Height that the indexer has read, whether or not it has their content.
	Ahead uint64 `json:",omitzero"`
	// Walking is true if the indexer has yet to read a part of the chain. Ahead may then omit the oldest ads beyond Height.
	// Reading is true if it is still making progress with one of those parts.
	Walking bool `json:",omitzero"`
	Reading bool `json:",omitzero"`
	// Following is true if the indexer has yet to apply removals and updates that are older than its checkpoint. That happens if it
	// takes a publisher over at a checkpoint that it had not reached, or copies content from an indexer that was behind.
	Following bool `json:",omitzero"`
	// Passed is the newest ad that the indexer has read without storing its content. It is set only if that ad is newer
	// than Mark.
	Passed string `json:",omitempty"`
	// OffChain and OffChainParts are the same as in PublisherRole.
	OffChain      bool     `json:",omitzero"`
	OffChainParts []string `json:",omitempty"`
	// Retried and Compared are the same as in PublisherRole. Only owners set Retried, and only holders set Compared.
	Retried  string   `json:",omitempty"`
	Compared []string `json:",omitempty"`
	// ExtraAds and HasExtraAds are the same as in PublisherRole.
	ExtraAds    string   `json:",omitempty"`
	HasExtraAds []string `json:",omitempty"`
	// Unreachable is true if the indexer's last attempt to reach the publisher failed. Hidden is true if those attempts have failed
	// for so long that its lookups omit the content.
	Unreachable bool `json:",omitzero"`
	Hidden      bool `json:",omitzero"`
	// Releasing is true if the indexer may have deleted this replica since the report, because other indexers have its content and
	// its removals.
	Releasing bool `json:",omitzero"`
	// Lacks lists ads that are within Ranges, but whose content is stored only on another indexer. Only data written by
	// an older release has such ads. The field is cleared when this indexer has fetched their content.
	//
	// Also lists ads that are newer than Ranges, but whose content this indexer stores.
	Lacks []Lack   `json:",omitempty"`
	Also  []string `json:",omitempty"`
}

// Lack lists ads whose content is stored on another indexer.
//
// This is an implementation detail of Signpost.
type Lack struct {
	Indexer peer.ID
	Ads     []string
}
