// Package bulk takes content out of a store and brings it into one in bulk, without the ads that made it.
// Packages of this module use it; programs that use package store do not see it.
package bulk

import (
	"context"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/postings"
)

// Of returns what a *store.Store does in bulk. Package store sets it.
var Of func(store any) Store

// Store is safe for concurrent use. Positions are a store.Position.
type Store interface {
	// Loader begins a load, or goes on with the one of this name that was not ended. The caller uses one
	// at a time of each name.
	//
	// What is loaded of a publisher is as if one old ad had brought it: one at the top of the request to
	// fill the publisher's chain (Revisit.Fill), or else at its mark. So newer ads, removals and updates
	// win, whichever comes first. To load while ads of the publisher are applied, request the filling
	// first: the store then remembers their removals. Loading something twice changes nothing. What an
	// operator has removed since the load began stays removed.
	Loader(name string) (Loader, error)

	// RecordsOf appends to dst what publishers have put into records, from a record ID on, until there are
	// limit or somewhat more. want chooses, by the publisher and the positions of its first and last ad that
	// have put something. The next call goes on at next, and dst may be empty until then; 0: these were the
	// last.
	RecordsOf(dst []StoredRecord, want func(publisher peer.ID, first, last uint64) bool, from uint64, limit int) (_ []StoredRecord, next uint64, err error)
	// PostingsFrom appends to dst postings whose record ID want is true of, from a hash on, in the order
	// of hashes, until there are limit or somewhat more. The next call goes on at next, and dst may be
	// empty until then; the zero Hash: these were the last. Calls that begin with the zero Hash see all
	// that was put before.
	PostingsFrom(ctx context.Context, dst []postings.Posting, from postings.Hash, limit int, want func(id uint64) bool) (_ []postings.Posting, next postings.Hash, err error)
	// LedgerOf appends to dst what became of the ads that want chooses by publisher and position, from a key on,
	// until there are limit. The next call goes on at next, and dst may be empty until then; nil: these were the last.
	// The entries of imported ads are always included, because their publishers are not known.
	LedgerOf(dst []LedgerRow, want func(publisher peer.ID, pos uint64) bool, from []byte, limit int) (_ []LedgerRow, next []byte, err error)
	// PartTo returns the part that the store has of a publisher's chain up to the ad top; false: it has not
	// got all of that ad and the ones before. left: only what the chain no longer has is asked for. mark is
	// the newest ad that the other store has applied.
	PartTo(publisher peer.ID, top, mark cid.Cid, left bool) (p ChainPart, ok bool, err error)
	// LeftElsewhere notes that another store has all content which the publisher's chain no longer has, up to
	// a position. From then on this store does not say that it has any.
	LeftElsewhere(publisher peer.ID, to uint64) error

	// FillLeft requests, of a publisher whose whole chain is here, what other stores have of ads that the chain
	// no longer has. FillByCopy tells how. The content counts as older than all else.
	FillLeft(publisher peer.ID) error
	// FillByCopy says which part fulfils the request to fill a publisher's chain (Backfill) up to top: the
	// caller with a Loader, and Filled in the end, or the walk along the chain. It does nothing if there
	// is no such request any more.
	FillByCopy(publisher peer.ID, top cid.Cid, copied bool) error
	// AddLedger notes what became of ads that come from another store (FillByCopy), unless this one knows.
	AddLedger(entries []LedgerRow) error
	// Filled notes that a part of a publisher's chain, which ends with top, is on disk. since is the mark
	// that this store had when it asked another one for the part, and at its position. Filled does nothing if
	// the part is not requested any more. If the part does not begin with the chain, the request goes on with
	// what is older.
	Filled(publisher peer.ID, top cid.Cid, p ChainPart, since cid.Cid, at uint64) error

	// Metering counts what each provider has, and the multihashes of all together. It reads all records and up to 67 million postings, fewer if many
	// share their multihash. From these it estimates how many multihashes are in several contexts of a provider:
	// then the standard error of Multihashes is some per cent for a million, and less for more.
	Metering(ctx context.Context) (counts map[peer.ID]Count, multihashes uint64, err error)
}

// Loader takes records and their postings: Add, then Put, in any number and order, then End. One goroutine
// uses a Loader. ErrFrozen, ErrNoSpace: the caller can repeat the call later, also if a part was taken.
// After ErrFailed the caller has to begin the load again.
type Loader interface {
	// Cursor returns that of the last Put that is on disk, with all Puts before; nil: there is none.
	Cursor() []byte
	// Hash returns the keyed hash of a multihash. All stores with one index secret say the same.
	Hash(mh multihash.Multihash) postings.Hash
	// Removed tells whether an operator has removed a provider since the load began.
	Removed(provider peer.ID) (bool, error)
	// Add makes records, or finds those that an earlier try has made. It returns for each the ID that its
	// postings carry. ID 0: the record is removed, and Put passes over its postings. IDs are those of this
	// Loader, so a load that goes on adds its records again.
	Add(records []LoadRecord) (ids []uint64, err error)
	// Put takes postings in any order; sorted by hash they cost less. Lookups may find them at once. cursor, of
	// at most MaxCursorBytes, tells the caller after a crash where to go on; nil: that of an earlier Put stays.
	Put(ps []postings.Posting, cursor []byte) error
	// Flush returns when all that was added and put is on disk.
	Flush() error
	// End is Flush, counts postings if callers of Add did not know how many there are, and forgets the cursor
	// and the name.
	End() error
}

// LoadRecord is what one publisher has put under a context ID of a provider.
type LoadRecord struct {
	Publisher, Provider peer.ID
	ContextID, Metadata []byte
	// Multihashes is how many there are. 0: the caller does not know, and the store counts them.
	Multihashes uint64
	// Top, if defined, is the ad up to which the publisher's chain is filled by copying (FillByCopy). If that
	// is not requested any more, Add passes over the record.
	Top cid.Cid
}

// StoredRecord is a LoadRecord that a store has, with the IDs that its postings carry.
type StoredRecord struct {
	LoadRecord
	IDs []uint64
}

// ChainPart is a part of a publisher's chain of which a store has everything.
type ChainPart struct {
	From cid.Cid // the part begins after this ad; undefined: with the first
	// Left is the position of the newest ad here, or the one before the next, of which there is content
	// although the publisher's chain no longer has it; 0: there is none.
	Left uint64
	// LeftNames names that content of the part, as far as it is known (RoleState.OffChainParts).
	LeftNames [][16]byte
	// Behind: the store has not applied all removals that the other store has. Mark is the newest ad
	// up to which it has.
	Behind bool
	Mark   cid.Cid
	// Life changes when content of the publisher is removed that no ad has removed.
	Life uint64

	// Has tells whether what ads from one position to another have put into a record is of the part.
	Has func(first, last uint64) bool `json:"-"`
	// HasAd tells whether an ad at a position is of the part. The ledger also has ads of which not all is in
	// the part: newer ones, and older ones that are being filled.
	HasAd func(pos uint64) bool `json:"-"`
}

// LedgerRow is what became of an ad, as another store with the same secret can have it.
type LedgerRow struct {
	Publisher peer.ID
	Key       []byte // stands for the ad's CID
	Verdict   uint8  // a store.Verdict
	Reason    string
	Time      time.Time
}

// Count is how many multihashes a provider has, and in how many contexts all of them together are.
type Count struct{ Multihashes, Slots uint64 }
