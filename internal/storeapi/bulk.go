package storeapi

import (
	"context"
	"encoding/hex"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/internal/content/protocols"
	"github.com/signpost-index/signpost/store/postings"
)

// Bulk exports and loads a store's content, without replaying the advertisements that created it. It is safe for concurrent use.
// Positions are [Position] values.
//
// Several methods deal with off-chain content. This is content that can no longer be fetched from the publisher's chain,
// such as that of an abandoned branch. The fields of [ChainPart] call it "left", because their names are part of the wire format.
type Bulk interface {
	Spans

	// Loader starts a bulk load, or resumes the unfinished load with the same name. At most one Loader per name may be
	// in use at a time.
	//
	// The store treats a publisher's loaded content as if it came from a single old advertisement. That is the newest
	// advertisement of the requested backfill (Revisit.Fill), or the publisher's checkpoint if no backfill was
	// requested. Removals and updates in newer advertisements therefore take precedence, whether they arrive before or
	// after the load. To load while the publisher's advertisements are being applied, request the backfill first, so
	// that the store remembers the removals in those advertisements.
	//
	// Loading is idempotent. Content that an operator has removed since the load started stays removed.
	Loader(name string) (Loader, error)

	// RecordsOf appends one page of records to dst, in order of record ID. The page has about limit records, possibly
	// slightly more. The include function selects records. It receives a record's publisher, and the positions of the
	// first and the last advertisement that added multihashes to the record.
	//
	// The page starts at startID. The returned ID is the start of the next page, or 0 if the scan is complete. A page
	// may be empty even if the scan is not complete.
	RecordsOf(dst []StoredRecord, include func(publisher peer.ID, first, last uint64) bool, startID uint64,
		limit int) (_ []StoredRecord, next uint64, err error)
	// NextID returns an upper bound of the record IDs that are in use.
	NextID() uint64
	// PostingsFrom appends one page of postings to dst, in hash order. The page has about limit postings, possibly
	// slightly more. The include function selects postings by record ID, among those from minID on. A recent minID lets the scan skip
	// most of the index.
	//
	// The page starts at startHash. The returned Hash is the start of the next page, or zero if the scan is complete. A
	// page may be empty even if the scan is not complete. A scan that starts at the zero Hash sees all postings that
	// were written before it started. With a limit of 0, the page covers as few hashes as can be read efficiently.
	PostingsFrom(ctx context.Context, dst []postings.Posting, startHash postings.Hash, limit int, minID uint64,
		include func(id uint64) bool) (_ []postings.Posting, next postings.Hash, err error)
	// LedgerOf appends one page of up to limit ledger entries (outcomes of advertisements) to dst. The include function
	// selects entries by publisher and position. Entries of imported advertisements are always included, because their
	// publishers are unknown.
	//
	// The page starts at startKey. The returned key is the start of the next page, or nil if the scan is complete. A
	// page may be empty even if the scan is not complete.
	LedgerOf(dst []LedgerRow, include func(publisher peer.ID, pos uint64) bool, startKey []byte,
		limit int) (_ []LedgerRow, next []byte, err error)
	// PartTo describes the contiguous section of a publisher's chain that this store has, ending at lastAd. ok is false
	// if no complete section ends there. If offChainOnly is true, the result covers only content that the publisher no
	// longer serves. The checkpoint is that of the requesting store, and is used to set ChainPart.Behind.
	PartTo(publisher peer.ID, lastAd, checkpoint cid.Cid, offChainOnly bool) (p ChainPart, ok bool, err error)
	// SectionTo is like PartTo, but also finds content beyond the store's ranges. The section starts after the nearest of the stops, if it
	// includes one. The result has no older content, and is off-chain only if the requested section is.
	SectionTo(publisher peer.ID, lastAd, checkpoint cid.Cid, stops []cid.Cid) (p ChainPart, ok bool, err error)
	// NameOffChain gives a unique name to each part of the publisher's off-chain content that has none. A store that copies
	// such a part also gets its name, so that the pool can count the replicas of the part. The names are durable when
	// NameOffChain returns.
	NameOffChain(publisher peer.ID) error
	// LedgerKey returns the LedgerRow.Key of an advertisement.
	LedgerKey(ad cid.Cid) []byte
	// Applied returns those of the ledger keys whose advertisements the store has applied in a publisher's chain.
	Applied(publisher peer.ID, keys [][]byte) ([][]byte, error)
	// NameUnserved records that the store has the content of advertisements that another store could not fetch. They become an
	// off-chain part, whose name is derived from their ledger keys and is returned as in RoleState.OffChainParts. A copy of
	// that part includes all of the publisher's records. The name is durable when NameUnserved returns.
	NameUnserved(publisher peer.ID, keys [][]byte) (name string, err error)
	// OffChainCopied records that another store has copied the content that the publisher no longer serves, up to the
	// given position. This store then stops reporting that content as off-chain.
	OffChainCopied(publisher peer.ID, to uint64) error

	// BackfillByCopy requests a Transfer of OlderAds for each owned publisher, or of OffChainParts if the store has the whole chain.
	// It leaves an unfinished transfer unchanged. It syncs the log once, and returns an error or nil for each publisher.
	BackfillByCopy(publishers []peer.ID) []error
	// FillByCopy selects how the publisher's backfill request that ends at lastAd is fulfilled. If byCopy is true, the
	// caller must load the content with a Loader, and then call [Bulk.Filled]. Otherwise the ingester fetches the
	// content by walking the chain. FillByCopy does nothing if the request no longer exists.
	FillByCopy(publisher peer.ID, lastAd cid.Cid, byCopy bool) error
	// AddLedger adds ledger entries copied from another store (see FillByCopy). It keeps an existing entry if the store has that
	// advertisement's content, and otherwise only the entry's position.
	AddLedger(entries []LedgerRow) error
	// Filled tells the store that a section of a publisher's chain has been copied and is durable. The section is
	// described by p, and ends at lastAd. The last two arguments identify the checkpoint that this store had when it
	// requested the copy.
	//
	// If the section does not reach back to the start of the chain, the backfill request stays open for the older
	// advertisements. The call has no effect if the section is no longer requested.
	Filled(publisher peer.ID, lastAd cid.Cid, p ChainPart, checkpoint cid.Cid, checkpointPos uint64) error

	// Metering returns the counts for each provider, and the total number of multihashes.
	//
	// It reads all records, and a sample of up to 67 million postings. It keeps the postings with a repeated multihash
	// in memory, and ends the sample early if there are too many of them. From the sample, it estimates how many
	// multihashes appear in several contexts of a provider, or were advertised more than once for a context.
	//
	// The standard error of an estimated Count.Multihashes is a few percent for a million multihashes, and smaller for
	// more.
	Metering(ctx context.Context) (counts map[peer.ID]Count, multihashes uint64, err error)
}

// Loader loads records and their postings into a store. Call Add for records and then Put for their postings, as often
// as needed and in any order of records, and finally call End. A Loader is not safe for concurrent use.
//
// A call that fails with ErrFrozen or ErrNoSpace can be retried later, even if it was partly applied. After ErrFailed,
// the caller must restart the load.
//
// A load is not atomic. After a crash, a record can have the metadata that Add has written, and lack the postings. The
// caller must therefore claim the content, for example with [Bulk.Filled], only after Flush or End has returned.
type Loader interface {
	// Cursor returns the point from which to resume the load. This is the cursor that was passed to the last durable
	// Put call; all earlier calls are durable too. It is nil if no call is durable yet.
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
	// cheaper. Put also stores cursor, which the Cursor method returns after a crash so that the caller can resume. A
	// cursor is limited to MaxCursorBytes. A nil cursor keeps the previous one.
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
