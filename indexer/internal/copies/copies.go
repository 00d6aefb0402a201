// Package copies transfers content directly between the stores of two indexers in a pool, so that publishers need not
// serve it again. It sends records and the keyed hashes of their multihashes. The hashes are valid in both stores
// because the indexers share an index secret.
//
// The target indexer ([Client]) sends a [Request] with a list of parts. A part is a run of consecutive advertisements
// in one publisher's chain. The source indexer ([Handler]) responds with a stream of gob-encoded frames, in this order:
//
//  1. The list of parts that the source can provide. Each part ends at the requested advertisement, and reaches back as
//     far as the source has the chain without gaps.
//  2. The records of those parts, for all publishers together.
//  3. The postings of those records in hash order, from one scan of the index (scan.go). The target writes them with
//     Loader.Put.
//  4. The list of parts again. The target drops any part that changed during the transfer.
//  5. The ledger, which holds the outcome of each advertisement in the parts.
//
// The target maps the source's record IDs to its own in memory. If that mapping would be too large, the copy takes
// several passes, each with its own request and range of record IDs. Only the last pass includes the ledger.
//
// The target stores the ledger only after everything else is durable, because a chain walk skips advertisements that
// are in the ledger. An interrupted pass resumes from the last durable hash.
package copies

import (
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/store"
)

// Path is the URL path on the find listener at which an indexer serves copies.
const Path = "/signpost/v1/copy"

const (
	// stallTimeout is how long the source or the target of a copy waits for the other side before it gives up.
	stallTimeout = 2 * time.Minute
	// maxRecords is the maximum number of record IDs that one request covers, unless the request sets Request.MapBytes. A larger copy
	// takes several requests (passes).
	maxRecords = 8 << 20
	// recordsAtOnce, postingsAtOnce and providersAtOnce are the approximate numbers of items per frame. providersAtOnce is small, because
	// one provider record can be as large as an advertisement. maxFrame and maxRequest are in bytes.
	recordsAtOnce   = 1 << 10
	postingsAtOnce  = 1 << 16
	providersAtOnce = 16
	maxFrame        = 64 << 20
	maxRequest      = 64 << 20
)

// Part identifies a run of consecutive ads in a publisher's chain. In its request, the target indexer sets the fields that are declared
// before Offer. The source fills in Offer and the fields after it.
type Part struct {
	Publisher peer.ID
	Top       cid.Cid     // newest ad to copy; if undefined, the source indexer uses its checkpoint
	Pos       uint64      // the target's position of Top
	Since     store.AdRef // the target's checkpoint
	Opened    time.Time   // when the target became an owner or holder of the publisher
	OnlyLeft  bool        // copy only off-chain content, which the publisher no longer serves
	// Failing is set by a target that was restored from a snapshot. It lists the ads that the target had failed to fetch when the snapshot
	// was taken. The source may lack those ads too, and still count as up to date; see CurrentFor.
	Failing []cid.Cid
	// OneRange is true if the target wants one range of the chain (store.OneRange), and not all ads up to Top. Stops and KeepsRoom then
	// have the same meaning as in store.FillRequest.
	OneRange  bool
	Stops     []cid.Cid
	KeepsRoom bool
	// WantsReadPoint asks for an entry in Answer.ReadPoints instead of content. If Top is defined, that entry also says whether the ad
	// Since, and each ad in Landmarks, is older or newer than Top. Landmarks lists other ads that the target knows. All of them must be
	// defined, because gob cannot decode an undefined CID in a list.
	WantsReadPoint bool
	Landmarks      []cid.Cid
	// Walked lists the ads that the target has read in a walk, newest first. If it is set, the source sets ReadPoint.Fork in its answer.
	Walked []cid.Cid

	Offer *admin.Offer // how to resume the chain; set only if Top was undefined in the request
	// CurrentFor is how long the source indexer has owned the publisher. It is 0 if the source does not ingest the
	// chain, or has advertisements left to apply. It is set together with Offer.
	CurrentFor time.Duration

	store.ChainPart
	Multihashes uint64
	Read        uint64 // the number of the chain's ads that the source has read
	// CatchingUp is true if the source has missed removals that the target has applied (ChainPart.Behind), but is still reading the chain,
	// and so is expected to get them.
	CatchingUp bool
}

// Request asks the source indexer for the content of some parts of publishers' chains.
type Request struct {
	From  peer.ID // the target indexer
	Ask   bool    // only report which parts are available, without sending content
	Parts []Part
	// Most is the maximum number of record IDs that this request covers. If it is 0, maxRecords applies.
	Most uint64
	// MapBytes limits the memory that the target needs to map the record IDs of this request (idMap). If MapBytes is not 0, it replaces
	// the limit in Most.
	MapBytes uint64
	// Room limits the answer to the parts that fit into that many bytes; see measure.go. Zero means no limit. A nonzero value may be used
	// only together with Ask.
	Room int64
	// KeepAlive is the interval at which the source sends empty frames while it makes progress with the Answer. Zero means that it sends
	// none. A nonzero value may be used only together with Ask.
	KeepAlive time.Duration
	// Taken acknowledges an earlier copy of off-chain content (see Part.OnlyLeft). It maps each publisher to the position, in the source's
	// store, up to which the target now has that content.
	//
	// After the acknowledgement, the source stops reporting that content as off-chain, so the pool can no longer count its replicas. The
	// target therefore sends Taken only as a fallback. Normally, both indexers report the content under the same names, which already
	// shows that the target has it.
	Taken map[peer.ID]uint64
	// Lost asks for the postings that a damaged target has lost, instead of a copy; see lost.go. It is nil in all other requests.
	Lost *Lost
	// Merge asks for a step of a merge instead of a copy; see merge.go. It is nil in all other requests.
	Merge *MergeRequest
	Place
}

// Place is the point at which an interrupted copy resumes. A copy consists of one or more passes over the source's
// index, each for a range of record IDs. A Place holds the range of the current pass, and the hash that it has reached.
type Place struct {
	Record, Until uint64     // the pass covers IDs [Record, Until); if Until is 0, the source chooses it
	Hash          store.Hash // the hash at which the postings resume
}

// Answer tells the target indexer which of the requested content the source indexer stores.
type Answer struct {
	Postings uint64 // total number of postings in the source's store
	Parts    []Part // the requested parts that are available
	// Empty lists the requested publishers for which the source has nothing to copy, although the source's replica is up to date. Only the
	// fields Publisher, Top and CurrentFor are set.
	Empty []Part
	// Bytes is the space that the source's whole store takes up.
	Bytes int64
	// TooLarge has, by publisher, the estimated size in bytes of each available part that does not fit into Request.Room.
	TooLarge   map[peer.ID]int64
	ReadPoints []ReadPoint
	// Checkpoints lists publishers that the source owns, but for which it cannot supply a part that ends at its checkpoint. Only the
	// fields Publisher and Offer are set, so the target can still resume those chains from the source's checkpoint.
	Checkpoints []Part
}

// ReadPoint answers a Part with WantsReadPoint. It names the newest ad of a chain that the source has read, from which a new holder can
// follow the chain.
type ReadPoint struct {
	Publisher peer.ID
	Addrs     []string
	Silent    time.Duration // how long the publisher has been unresponsive
	store.ReadPoint
	Order store.Order // which of Part.Since and Part.Landmarks are older or newer than Part.Top
	// Fork is the newest ad in Part.Walked that is older than the target's checkpoint (Part.Since). The chain has forked at that ad. Fork
	// is zero if the source knows no such ad.
	Fork store.ReadPoint
}

// frame is one message in the response stream.
type frame struct {
	Has       *Answer // available content; sent first, and again after the postings
	End       bool    // set in the last frame
	Ledger    []store.LedgerRow
	Hashes    []store.RecordHashes // only in response to Request.Lost
	Merge     *mergeFrame          // only in response to Request.Merge
	Records   []store.StoredRecord
	Providers []store.Provider // the providers that the records refer to
	Until     uint64           // first record ID after this pass; set in the last frame with records
	EndID     uint64           // an upper bound of the source's record IDs; set with Until
	Next      []byte           // the hash at which the postings of the next frame start
	Postings  []byte           // a sequence of hashes, each followed by a big-endian 8-byte record ID
}
