// Package bulk defines the interfaces for exporting and loading a store's content in bulk, without replaying the
// advertisements that created it. They are declared here to keep them out of the public API of package store.
package bulk

import (
	"context"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/postings"
)

// Of returns the bulk interface of a *store.Store. It is set by package store.
var Of func(store any) Store

// Store provides the bulk operations of a store. It is safe for concurrent use. Positions are store.Position values.
//
// Several methods deal with off-chain content, which their names call "left". This is content that can no longer be
// fetched from the publisher's chain, such as that of an abandoned branch.
type Store interface {
	// Loader starts a bulk load, or resumes the unfinished load with the same name. At most one Loader per name may be
	// in use at a time.
	//
	// A publisher's loaded content is treated as if it came from a single old advertisement. That advertisement has the
	// position of the newest advertisement in the publisher's backfill request (Revisit.Fill). If there is no such
	// request, it has the position of the publisher's checkpoint. Newer advertisements, removals and updates therefore
	// take precedence, whether they arrive before or after the load. To load while the publisher's advertisements are
	// being applied, request the backfill first, so that the store remembers the removals in those advertisements.
	//
	// Loading is idempotent. Content that an operator has removed since the load started stays removed.
	Loader(name string) (Loader, error)

	// RecordsOf appends one page of records to dst, in order of record ID. The page has about limit records, possibly
	// slightly more. The predicate want selects records by their publisher, and by the positions of the first and last
	// advertisement that added to them.
	//
	// The argument from is the first record ID. To continue, pass the result next in its place. The scan is complete
	// when next is 0, and may return empty pages before then.
	RecordsOf(dst []StoredRecord, want func(publisher peer.ID, first, last uint64) bool, from uint64,
		limit int) (_ []StoredRecord, next uint64, err error)
	// PostingsFrom appends one page of postings to dst, in hash order. The page has about limit postings, possibly
	// slightly more. The predicate want selects postings by record ID.
	//
	// The argument from is the first hash. To continue, pass the result next in its place. The scan is complete when
	// next is the zero Hash, and may return empty pages before then. A scan that starts at the zero Hash sees all
	// postings that were written before it started.
	PostingsFrom(ctx context.Context, dst []postings.Posting, from postings.Hash, limit int,
		want func(id uint64) bool) (_ []postings.Posting, next postings.Hash, err error)
	// LedgerOf appends one page of up to limit ledger entries (outcomes of advertisements) to dst. The predicate want
	// selects entries by publisher and position. Entries of imported advertisements are always included, because their
	// publishers are unknown.
	//
	// The argument from is the first key. To continue, pass the result next in its place. The scan is complete when
	// next is nil, and may return empty pages before then.
	LedgerOf(dst []LedgerRow, want func(publisher peer.ID, pos uint64) bool, from []byte, limit int) (_ []LedgerRow, next []byte, err error)
	// PartTo describes the contiguous part of a publisher's chain that is stored here and ends at the advertisement
	// top. ok is false if no complete part ends there. If the argument left is true, the part covers only off-chain
	// content, which the publisher no longer serves. The argument mark is the checkpoint of the requesting store, and
	// determines ChainPart.Behind.
	PartTo(publisher peer.ID, top, mark cid.Cid, left bool) (p ChainPart, ok bool, err error)
	// LeftElsewhere records that another store has a copy of the publisher's off-chain content, up to the given
	// position. Off-chain content is content that the publisher no longer serves. This store then stops reporting that
	// content.
	LeftElsewhere(publisher peer.ID, to uint64) error

	// FillLeft requests a backfill, from other stores, of content that the publisher no longer serves (off-chain
	// content). It is for a publisher whose complete chain is already in this store. FillByCopy selects how the request
	// is fulfilled. The backfilled content is treated as older than all other content.
	FillLeft(publisher peer.ID) error
	// FillByCopy selects how a backfill request is fulfilled. The request is identified by its publisher and its newest
	// advertisement, top. If the argument copied is true, the caller must load the content with a Loader and then call
	// Filled. Otherwise the ingester fetches the content by walking the chain. FillByCopy does nothing if the request
	// no longer exists.
	FillByCopy(publisher peer.ID, top cid.Cid, copied bool) error
	// AddLedger adds ledger entries copied from another store (see FillByCopy). It keeps existing entries.
	AddLedger(entries []LedgerRow) error
	// Filled records that a copied part p of a publisher's chain is durable. The part ends at the advertisement top.
	// The arguments since and at are the CID and the position of this store's checkpoint when it requested the part. If
	// p does not reach back to the start of the chain, the backfill request remains open for the older advertisements.
	// Filled does nothing if the part is no longer requested.
	Filled(publisher peer.ID, top cid.Cid, p ChainPart, since cid.Cid, at uint64) error

	// Metering returns the counts for each provider, and the total number of multihashes. It reads all records and
	// samples up to 67 million postings, or fewer if many of them share a multihash. From the sample it estimates how
	// many multihashes appear in several contexts of a provider. The standard error of an estimated Count.Multihashes
	// is a few percent for a million multihashes, and smaller for more.
	Metering(ctx context.Context) (counts map[peer.ID]Count, multihashes uint64, err error)
}

// Loader loads records and their postings into a store. Call Add for records and then Put for their postings, as often
// as needed and in any order of records, and finally call End. A Loader is not safe for concurrent use.
//
// A call that fails with ErrFrozen or ErrNoSpace can be retried later, even if it was partly applied. After ErrFailed,
// the caller must restart the load.
type Loader interface {
	// Cursor returns the point from which to resume the load. That is the cursor of the latest Put call such that this
	// call and all earlier ones are durable. It returns nil if there is no such call.
	Cursor() []byte
	// Hash returns the keyed hash of a multihash. It is the same in all stores that share an index secret.
	Hash(mh multihash.Multihash) postings.Hash
	// Removed reports whether an operator has removed the provider since the load started.
	Removed(provider peer.ID) (bool, error)
	// Add creates records, or finds the records that an earlier attempt created. For each record, it returns the ID to
	// use in that record's postings. An ID of 0 means that the record has been removed, and Put skips its postings. The
	// IDs are valid only for this Loader, so a resumed load must add its records again.
	Add(records []LoadRecord) (ids []uint64, err error)
	// Put writes postings, which may be visible to lookups immediately. They can be in any order, but hash order is
	// cheaper. cursor tells the caller where to resume after a crash, and is limited to MaxCursorBytes. A nil cursor
	// keeps the previous one.
	Put(ps []postings.Posting, cursor []byte) error
	// Flush returns when all preceding calls to Add and Put are durable.
	Flush() error
	// End flushes the load, counts the postings of records that were added without a count, and deletes the load's name
	// and cursor.
	End() error
}

// LoadRecord describes the content that one publisher has advertised for one provider and context ID.
type LoadRecord struct {
	Publisher, Provider peer.ID
	ContextID, Metadata []byte
	// Multihashes is the number of multihashes in the record. If it is 0, the store counts them.
	Multihashes uint64
	// Top, if defined, identifies the backfill request that the record belongs to (see FillByCopy). Add skips the
	// record if that request no longer exists.
	Top cid.Cid
}

// StoredRecord is a record exported from a store, with the record IDs that its postings refer to.
type StoredRecord struct {
	LoadRecord
	IDs []uint64
}

// ChainPart describes a part of a publisher's chain for which a store has all content.
type ChainPart struct {
	From cid.Cid // the ad just before the part; undefined if the part starts the chain
	// Left is the position of the newest advertisement whose content is stored here but is no longer served by the
	// publisher (off-chain content). It may also be a later position, just before that of the next advertisement. Left
	// is 0 if there is no off-chain content.
	Left uint64
	// LeftNames lists the known identifiers of the part's off-chain content, such as abandoned branches (see
	// RoleState.OffChainParts).
	LeftNames [][16]byte
	// Behind is true if the requesting store has applied removals that this store has not. Mark is the newest
	// advertisement up to which this store has applied removals.
	Behind bool
	Mark   cid.Cid
	// Life is a version number that changes whenever the publisher's content is removed by anything other than an
	// advertisement.
	Life uint64

	// Has reports whether content of a record belongs to the part. The arguments are the positions of the first and the
	// last advertisement that added that content.
	Has func(first, last uint64) bool `json:"-"`
	// HasAd reports whether the advertisement at position pos belongs to the part. It is needed because the ledger also
	// lists advertisements that the part does not fully cover: newer ones, and older ones that are still being
	// backfilled.
	HasAd func(pos uint64) bool `json:"-"`
}

// LedgerRow is the outcome of an advertisement, in a form that any store with the same index secret can import.
type LedgerRow struct {
	Publisher peer.ID
	Key       []byte // derived from the advertisement's CID
	Verdict   uint8  // a store.Verdict
	Reason    string
	Time      time.Time
}

// Count holds the number of distinct multihashes of a provider, and the number of (multihash, context) pairs.
type Count struct{ Multihashes, Slots uint64 }
