// Package copies carries content from one indexer of a pool to another as it is in their stores:
// records, and the keyed hashes of their multihashes, which are the same on both. So publishers need
// not serve it again.
//
//	asking indexer                                indexer that has the content
//	Request ──────────────────────────────────►   does it have all up to Top?
//	              ◄────────────────────────────   from where on it has that
//	              ◄──── records                   of all publishers together
//	Loader.Put    ◄──── postings, by their hashes one sequential read
//	              ◄────────────────────────────   which publishers it still has
//	              ◄──── ledger                    what became of their ads
//
// The ledger comes when all else is on disk: the walk along a chain passes over ads that it has.
// A request that breaks off is repeated from the last hash on disk.
package copies

import (
	"encoding/binary"
	"math"
	"sync"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/bulk"
	"github.com/signpost-index/signpost/store"
	"github.com/signpost-index/signpost/store/postings"
)

// Path is where an indexer serves its content to others, at its find port.
const Path = "/signpost/v1/copy"

const (
	// stalled is how long one end waits for the other.
	stalled = 2 * time.Minute
	// maxRecords bounds the record IDs of one pass over the postings. The asking indexer keeps idBytes of each.
	maxRecords = 8 << 20
	idBytes    = 40
	// recordsAtOnce and postingsAtOnce go into one frame, or a few more, and providersAtOnce, of which an ad
	// can make each as large as itself. maxFrame and maxRequest are in bytes.
	recordsAtOnce   = 1 << 10
	postingsAtOnce  = 1 << 16
	providersAtOnce = 16
	maxFrame        = 64 << 20
	maxRequest      = 64 << 20
)

// Part is a part of a publisher's chain. The answer to a request adds what the other indexer has.
type Part struct {
	Publisher peer.ID
	Top       cid.Cid      // its last ad; undefined: the newest that the other indexer has done
	Since     store.AdRef  // the newest that the asking indexer has done
	Opened    time.Time    // when the asking indexer became the publisher's owner
	OnlyLeft  bool         // only content of ads that the chain no longer has is wanted
	Offer     *admin.Offer // how to go on with the publisher, if Top was undefined
	// CurrentFor is how long the other indexer has owned the publisher, if it ingests its chain and has
	// applied every advertisement that it knows. Otherwise it is 0. It is set together with Offer.
	CurrentFor time.Duration

	bulk.ChainPart
	Multihashes uint64
}

// Request asks for parts.
type Request struct {
	From  peer.ID // the asking indexer
	Ask   bool    // only what the other indexer has
	Parts []Part
	// Most record IDs are kept during a pass; 0: maxRecords.
	Most uint64
	// Taken tells up to which position content that the chains no longer have was copied.
	Taken map[peer.ID]uint64
	Place
}

// Place is where a copy goes on. Many records take several passes over the postings.
type Place struct {
	Record, Until uint64        // IDs of the records of this pass; Until 0: as many as fit
	Hash          postings.Hash // of their postings
}

// Answer tells what an indexer has.
type Answer struct {
	Postings uint64 // of all publishers
	Parts    []Part // the wanted parts that the indexer has
}

// frame is a piece of an answer.
type frame struct {
	Has       *Answer // in the first frame, and after the postings
	End       bool    // in the last one
	Ledger    []bulk.LedgerRow
	Records   []bulk.StoredRecord
	Providers []store.Provider // of the records
	Until     uint64           // in the last frame with records: the first that is not of the pass
	Next      []byte           // the hash at which the postings of the next frame begin
	Postings  []byte           // a hash and a record ID each
}

// idSet is a set of record IDs.
type idSet struct {
	words []uint64
	n     uint64
}

func (s *idSet) add(id uint64) {
	if n := int(id/64) + 1; n > len(s.words) {
		s.words = append(s.words, make([]uint64, n-len(s.words))...)
	}
	s.words[id/64] |= 1 << (id % 64)
	s.n++
}

func (s *idSet) has(id uint64) bool {
	return id/64 < uint64(len(s.words)) && s.words[id/64]&(1<<(id%64)) != 0
}

// Progress is how far a copy is. It is safe for concurrent use.
type Progress struct {
	mu    sync.Mutex // guards the fields below
	now   admin.Copy
	began float64 // what was done before
}

// NewProgress is that of a copy that begins, or goes on.
func NewProgress(from, to peer.ID, publishers int) *Progress {
	return &Progress{began: -1, now: admin.Copy{From: from, To: to, Publishers: publishers, Since: time.Now().UTC()}}
}

// add counts multihashes, of which the next have higher hashes; the zero hash: these were the last.
func (p *Progress) add(multihashes int, next postings.Hash) {
	done := float64(binary.BigEndian.Uint64(next[:8])) / math.MaxUint64
	if next == (postings.Hash{}) {
		done = 1
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.began < 0 {
		p.began = done
	}
	p.now.Multihashes, p.now.Done = p.now.Multihashes+uint64(multihashes), done
}

// Now is the progress as the admin API tells it.
func (p *Progress) Now() admin.Copy {
	p.mu.Lock()
	defer p.mu.Unlock()
	c, took := p.now, time.Since(p.now.Since).Seconds()
	c.MultihashesPerSecond = float64(c.Multihashes) / took
	if c.Done > p.began {
		c.SecondsLeft = took * (1 - c.Done) / (c.Done - p.began)
	}
	return c
}
