package storeapi

import (
	"context"
	"errors"
	"strings"
	"time"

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

// Spans adds closed ranges of a chain to a store, in either role. They are copied from another store with the methods of [Bulk],
// like a backfill, or else fetched from the publisher.
type Spans interface {
	// ReadPoint returns the newest advertisement of a publisher that the store has read. ok is false if there is none.
	ReadPoint(publisher peer.ID) (point ReadPoint, ok bool, err error)
	// Hold makes the store a holder of a publisher for which it has no role. It has no content yet, and follows the chain from
	// the given point.
	Hold(publisher peer.ID, from ReadPoint, addrs []string, at time.Time) error
	// SkipAhead moves the checkpoint of an owned publisher to that of another store. The open range ends at the old checkpoint, a new one
	// starts, and the content in between becomes spans. The store still requests the removals that it may have missed.
	//
	// order compares the new checkpoint with the store's Landmarks. If the store needs it and it is inconclusive, the error is ErrUnplaced.
	SkipAhead(publisher peer.ID, to ReadPoint, order Order, at time.Time) error
	// RequestFill durably requests a range. The request ends when one section of the range has been stored, which need not reach a stop.
	// If the range ends within one that the store has, the store only divides that one. If it has the same top as a fetch of OlderAds,
	// it replaces that transfer.
	RequestFill(publisher peer.ID, request FillRequest) error
	// Landmarks returns the advertisements whose order a request needs if the store has not read its range. The first is the checkpoint.
	// Some may be undefined.
	Landmarks(publisher peer.ID) ([]cid.Cid, error)
	// OrderOf compares an advertisement with the landmarks of another store.
	OrderOf(publisher peer.ID, ad cid.Cid, landmarks []cid.Cid) (Order, error)
	// FindForkPoint returns the first of the advertisements that is known to be an ancestor of another store's checkpoint, or the zero
	// ReadPoint. It does not set ReadPoint.Height.
	FindForkPoint(publisher peer.ID, checkpoint cid.Cid, ads []cid.Cid) (ReadPoint, error)
	// AddForkPoint records a result of FindForkPoint as done, so that the checkpoint can move to a branch that starts there.
	AddForkPoint(publisher peer.ID, point ReadPoint) error
	// Divide returns the sections into which some advertisements divide the ranges and spans that the store has ingested itself.
	Divide(publisher peer.ID, at []cid.Cid) ([]Section, error)
	// TransferOf returns the publisher's unfinished transfer.
	TransferOf(publisher peer.ID) (transfer Transfer, ok bool)
	// FillWalked records that the walk with the given Revisit.Number has queued all advertisements of a range that it can load. The
	// oldest one has the position first, and follows the advertisement from. They become a span once they are applied.
	FillWalked(publisher peer.ID, number uint64, from cid.Cid, first uint64) error
	// CancelFill ends the transfer whose top is lastAd, if it is still requested.
	CancelFill(publisher peer.ID, lastAd cid.Cid) error
	// DropUnfinished deletes what an abandoned copy has loaded, and frees its space. It scans all records, and rewrites the index.
	DropUnfinished(ctx context.Context, copies []UnfinishedCopy) error
	// Borrows reports whether the store leaves the content of the advertisement at a position to a previous owner.
	Borrows(publisher peer.ID, pos uint64) bool
	// InSpan reports whether the advertisement at pos belongs to a span.
	InSpan(publisher peer.ID, pos uint64) bool
	// CopyEndsAt reports whether a range that the store has copied, or is copying, ends at a position.
	CopyEndsAt(publisher peer.ID, pos uint64) bool
	// IsDivided reports whether the store shares its replica of a chain with others for lack of space, or is frozen and soon will.
	IsDivided(publisher peer.ID) bool
	// Claims reports whether another store should get the advertisements with the given ledger keys as ranges. That is the case if the
	// chain is divided in either store, and this one reports ranges, spans or runs that include them all.
	Claims(publisher peer.ID, keys [][]byte, otherIsDivided bool) (bool, error)
	// RestartChain durably drops an owner's ranges and progress, as if the publisher had just been assigned. It deletes no content, so the
	// caller must determine that there is none.
	RestartChain(publisher peer.ID, at time.Time) error
	// DisclaimRanges durably drops a holder's ranges and spans, so that the pool fetches them again. The store keeps its content, and
	// reports it as a tail that extends to the newest advertisement that it has read.
	DisclaimRanges(publisher peer.ID, at time.Time) error
	// MayReclaim reports whether DropRange and ExtendRange accept a range or span. The caller must determine whether it is empty.
	MayReclaim(publisher peer.ID, r Section) bool
	// DropRange durably removes an empty range or span from the assignment. It deletes no content.
	DropRange(publisher peer.ID, r Section) error
	// ExtendRange durably moves the start of an empty range or span to an older advertisement. No content in between may be live.
	ExtendRange(publisher peer.ID, r Section, from cid.Cid) error
	// SameAd reports whether two CIDs name the same advertisement. Either may be the result of [AdOfKey].
	SameAd(a, b cid.Cid) bool

	// Count returns the number of multihashes in each of the parts, with one scan of the records. It calls pause regularly, and stops
	// if that returns an error.
	Count(parts map[peer.ID]ChainPart, pause func() error) (map[peer.ID]uint64, error)
	// CountFrom scans the records from a cursor, which is initially 0, and adds their multihashes to the counters. If ctx ends first, it
	// returns the cursor at which to continue, and otherwise 0.
	CountFrom(ctx context.Context, cursor uint64, counters []Counter) (next uint64, err error)
	// Cut returns the advertisement that precedes the largest section of a part that ends with the part and has at most limit
	// multihashes. It returns cid.Undef if there is no such section. It scans the records and the ledger.
	Cut(publisher peer.ID, part ChainPart, limit uint64, pause func() error) (cid.Cid, error)
}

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
