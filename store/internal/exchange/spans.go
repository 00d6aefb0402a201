package exchange

import (
	"context"
	"errors"
	"strings"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
)

// MaxBorrowed is the maximum number of ranges that the owner of a publisher leaves to previous owners.
const MaxBorrowed = 256

var (
	// ErrUnplaced means that a store cannot tell yet where a range belongs among the advertisements that it knows.
	ErrUnplaced = errors.New("the indexer has not read that part of the chain yet")
	// ErrChainBusy means that a store must finish other work on a chain before it can fill a range.
	ErrChainBusy = errors.New("the indexer is still reprocessing or filling the chain")
	// ErrNoSlot means that a store has no position left for a range that it has not read. Another store must fill that range.
	ErrNoSlot = errors.New("the indexer has too many old ranges of the chain")
)

// ForkFinder gets the advertisements of a walk, newest first, before they are stored. If one of them is older than the checkpoint, the
// chain has forked before the part that the store has read. It then passes the newest such advertisement to Spans.AddForkPoint, and returns
// it. Otherwise it returns cid.Undef.
type ForkFinder func(ctx context.Context, publisher peer.ID, ads []cid.Cid) cid.Cid

// ReadPoint is an advertisement from which a new holder can follow a chain.
type ReadPoint struct {
	Ad     cid.Cid
	Height uint64 // the number of advertisements that the store has read, up to and including Ad
	// Chain and ChainHeight are the advertisement's place. They are zero if it is unknown.
	Chain       [16]byte
	ChainHeight uint64
}

// FillRequest asks for the advertisements from Top back to the nearest of the Stops, or else to the start of the chain.
type FillRequest struct {
	Top   cid.Cid
	Stops []cid.Cid // the stops themselves are not requested
	// Height is an upper bound of the height of Top. A store that does not know Top accepts the request only if its checkpoint
	// is at least that high.
	Height uint64
	// FollowsCheckpoint is true if another store has reported that Top is newer than this store's checkpoint. That overrides Height,
	// because a fork can leave the checkpoint higher than the newer advertisements.
	FollowsCheckpoint bool
	// KeepsRoom is true if the copy must leave room for new advertisements.
	KeepsRoom bool
	// OffChain is true if the range is an off-chain part. Its content then is treated as older than all other content.
	OffChain bool
	// Order lets the store accept a range beyond its checkpoint that it has not read. It may be nil. If it is not, no walk of the chain
	// may be running.
	Order *Order
}

// Order lists the landmarks that are known to be older or newer than an advertisement; see [Spans.Landmarks].
type Order struct{ Older, Newer []cid.Cid }

// UnfinishedCopy identifies the content that a copy has loaded.
type UnfinishedCopy struct {
	Publisher peer.ID
	Top       cid.Cid
	Pos       uint64 // the position of Top in the request
}

// keyedAdPrefix starts the binary form of each result of AdOfKey. The last byte of the header is the length of the digest.
var keyedAdPrefix = strings.TrimSuffix(AdOfKey(make([]byte, ledgerKeyBytes)).KeyString(), string(make([]byte, ledgerKeyBytes)))

const ledgerKeyBytes = 12

// AdOfKey returns a CID that names an advertisement by its LedgerRow.Key. A store keeps no CIDs below its checkpoint, so that is the only
// name under which it can divide a range. All members of a pool have the same keys, and find the advertisement under either name. No
// publisher serves such a CID.
func AdOfKey(key []byte) cid.Cid {
	hash, _ := multihash.Encode(append([]byte("ad:"), key...), multihash.IDENTITY) // Encode never returns an error
	return cid.NewCidV1(cid.DagJSON, hash)
}

// KeyOfAd is the inverse of [AdOfKey]. ok is false for all other CIDs.
func KeyOfAd(ad cid.Cid) (key string, ok bool) {
	return strings.CutPrefix(ad.KeyString(), keyedAdPrefix)
}

// Counter receives the number of multihashes in some of a publisher's content.
type Counter struct {
	Publisher peer.ID
	Has       func(first, last uint64) bool // see ChainPart.Has
	Entries   *int64
}

// Section is the part of a span from one advertisement (exclusive) to another (inclusive).
type Section struct{ From, To cid.Cid }
