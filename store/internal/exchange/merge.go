package exchange

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
)

// MaxMergedAds limits the advertisements of one merge, because both stores keep them in memory.
const MaxMergedAds = 1 << 20

// MaxComparedAds limits the total length of Chain.Applied in one merge.
const MaxComparedAds = 1 << 24

// MaxExtraAds limits the length of ExtraAds.Keys.
const MaxExtraAds = 1 << 14

// ExtraAds lists the advertisements that a holder has applied beyond its ranges.
type ExtraAds struct {
	After cid.Cid  // its checkpoint at the handoff; undefined if it had none
	Keys  [][]byte // ledger keys, sorted
}

// MergeResult is the outcome of a merge for one publisher.
type MergeResult struct {
	Publisher peer.ID
	Addrs     []string // the publisher's addresses at the source
	Ads       int      // the number of advertisements that got an outcome
	Kept      int      // the number of records that may have been removed, and were kept because the source never had them
	// Obstacle says why a difference remains although neither store has changed. Err is why the merge was abandoned.
	Obstacle string
	Err      error
}

// ChainSummary identifies the state of one store's replica of a chain. It is comparable.
type ChainSummary struct {
	Publisher peer.ID
	// Stand is the advertisement up to which the store has content, and Mark the one up to which it has applied removals.
	Stand, Mark    cid.Cid
	Height         uint64 // the height of Mark
	Above, Pending uint64 // the numbers of finished and unfinished advertisements beyond Mark
	Gaps           uint64 // the number of unread sections beyond Mark
	Takes          bool   // the store accepts the publisher's content
	Follows        bool   // it has yet to apply some removals below Mark
	// Life changes when content disappears other than by an advertisement. Other is a digest of the remaining state that a
	// merge depends on.
	Life, Other uint64
}

// Chain describes what the source has of a chain, beyond the target's checkpoint.
type Chain struct {
	ChainSummary
	// Target is the target's summary that the description is relative to.
	Target ChainSummary
	// Obstacle says why the source offers no Checkpoint although it is ahead.
	Obstacle string
	Addrs    []string
	// Tail lists the source's mark, if it has one, and all newer advertisements, oldest first.
	Tail []ChainAd

	// Checkpoint is the advertisement to which the target can move its mark. It is nil if the source is not ahead. The
	// remaining fields are set only with it.
	Checkpoint   *Checkpoint
	Floor        uint64    // the position of the target's checkpoint, or 0 if it has none
	FloorContent uint64    // the highest position that the content up to Floor can have
	Passed       []ChainAd // the advertisements from Floor to Checkpoint, in no order and without CIDs
	Applied      []uint64  // the first bytes of the keys of all advertisements that the source has applied, sorted
	Lossless     bool      // it has applied every advertisement up to Checkpoint
	InPlace      bool      // the content of each advertisement after Floor is at its own position
	From         cid.Cid   // the advertisement before its content; undefined if it has the start of the chain
	OffChain     [][16]byte
}

// Checkpoint is an advertisement that is done along with all older ones.
type Checkpoint struct {
	ChainAd
	Height      uint64
	Chain       [16]byte // with ChainHeight, the advertisement's place; zero if it is unknown
	ChainHeight uint64
}

// ChainAd is an advertisement and its outcome at the source.
type ChainAd struct {
	Key      []byte // as in LedgerRow
	Ad, Prev cid.Cid
	Pos      uint64
	Verdict  uint8 // a store.Verdict
	Reason   string
	Time     time.Time
	// Gap is true if the source has not read the advertisement. It is where an unfinished walk resumes.
	Gap bool
}

// Selection says which records of a publisher the source must export.
type Selection struct {
	Publisher peer.ID
	// All selects every record, and not only those that have changed above the position Since.
	All   bool
	Since uint64
	// The postings of a generation are sent if it overlaps (Since, Until], or includes one of the positions in Ads.
	Until uint64
	Ads   []uint64 // sorted
}

// MergedRecord is one publisher's part of a record.
type MergedRecord struct {
	Publisher, Provider peer.ID
	ContextID, Metadata []byte
	// First and Last are the positions of the oldest and the newest advertisement whose content remains. Updated is that of the metadata,
	// and Removed that of a removal that the source still remembers. Each is 0 if there is none.
	First, Last, Updated, Removed uint64
	Generations                   []MergedGeneration
}

// MergedGeneration is a group of postings that were added between two removals.
type MergedGeneration struct{ ID, First, Last, Postings uint64 }

// MergedProvider is a provider's registry entry, or one of its sets of extended providers.
type MergedProvider struct {
	Publisher, Provider peer.ID
	Extended            bool
	ContextID           []byte
	Row                 []byte // as stored; empty if the provider has no set for the whole chain
}

// OtherRange is the obstacle to a merge whose source does not store the start of the target's part of the chain.
const OtherRange = "the other replica has only the newer part of the chain"

// NoRoom is the obstacle to a merge whose content does not fit into the target.
const NoRoom = "this indexer has no room for the content of the other replica"

// HasBorrowed is the obstacle to a merge that would give an empty target the content that it has left to previous owners.
const HasBorrowed = "previous owners already have a part of the content of the other replica"
