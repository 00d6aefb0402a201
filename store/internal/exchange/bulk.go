package exchange

import (
	"encoding/hex"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/protocols"
)

// LoadRecord describes the content that one publisher has advertised for one provider and context ID.
type LoadRecord struct {
	Publisher, Provider peer.ID
	ContextID, Metadata []byte
	// Multihashes is the number of multihashes in the record. If it is 0, the store counts them.
	Multihashes uint64
	// Top, if defined, identifies the backfill request that the record belongs to (see FillByCopy). Add skips the
	// record if that request no longer exists.
	Top cid.Cid
	// RemovalsApplied is the position in this store up to which the source of the record has applied the publisher's removals, or 0.
	// Add ignores those removals, because the record's content must be newer than they are.
	RemovalsApplied uint64
}

// StoredRecord is a record exported from a store, with the record IDs that its postings refer to.
type StoredRecord struct {
	LoadRecord
	IDs []uint64
}

// ChainPart describes a part of a publisher's chain for which a store has all content.
type ChainPart struct {
	From cid.Cid // the ad just before the part; undefined if the part starts the chain
	// Left is the position of the newest stored advertisement that the publisher no longer serves, or 0 if there is
	// none. The value may be rounded up, to just before the position of the next advertisement.
	Left uint64
	// LeftNames identifies the content that the publisher no longer serves, with one name for each abandoned branch or
	// import. An unknown name is all zeros. See RoleState.OffChainParts.
	LeftNames [][16]byte
	// Behind is true if the requesting store has applied removals that this store has not. Mark is the newest
	// advertisement up to which this store has applied removals.
	Behind bool
	Mark   cid.Cid
	// Life is a version number that changes whenever the publisher's content is removed by anything other than an
	// advertisement.
	Life uint64
	// Divisible is true if the store knows the order of the part's advertisements; see Spans.Cut.
	Divisible bool
	// Branched is true if a fork has divided the store's ranges. SectionTo then copies each branch separately, so that the requesting store
	// gets the same ranges.
	Branched bool

	// Has reports whether a record's multihashes belong to this part of the chain. The arguments are the positions of
	// the first and the last advertisement that added those multihashes.
	Has func(first, last uint64) bool `json:"-"`
	// HasAd reports whether the advertisement at position pos belongs to this part of the chain. Not every
	// advertisement in the store's ledger does: some are newer than the part, and some older ones are still being
	// backfilled.
	HasAd func(pos uint64) bool `json:"-"`
}

// OffChainParts returns LeftNames in the form of RoleState.OffChainParts.
func (p ChainPart) OffChainParts() []string { return FormatNames(p.LeftNames) }

// FormatNames returns the names of off-chain parts as text. An unknown name becomes the empty string.
func FormatNames[Name ~[16]byte](names []Name) (parts []string) {
	for _, name := range names {
		text := ""
		if name != (Name{}) {
			text = hex.EncodeToString(name[:])
		}
		parts = append(parts, text)
	}
	return parts
}

// LedgerRow is the outcome of an advertisement, in a form that any store with the same index secret can import.
type LedgerRow struct {
	Publisher peer.ID
	Key       []byte // derived from the advertisement's CID
	Verdict   uint8  // a store.Verdict
	Reason    string
	Time      time.Time
}

// Count holds the number of distinct multihashes of a provider, and the number of (multihash, context) pairs. It also
// holds the protocols that the provider's records offer.
type Count struct {
	Multihashes, Slots uint64
	Protocols          protocols.Set
}
