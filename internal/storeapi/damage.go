package storeapi

import (
	"context"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/postings"
)

// Damage finds corruption in a running store, and restores lost postings from another store with the same index secret. It is
// safe for concurrent use.
type Damage interface {
	// Scrub verifies the checksums of the part of the store that starts at the cursor. It returns the cursor of the next part,
	// which is zero after the last one. Damaged postings are recorded as lost shortly afterwards, and a damaged log is
	// truncated. Damaged rows cannot be dropped, so Scrub describes them in damagedRows.
	Scrub(ctx context.Context, at ScrubCursor) (next ScrubCursor, damagedRows string, err error)
	// Lost returns the ranges of hashes that may have lost postings. It waits for a running flush or compaction.
	Lost() (Loss, error)
	// HashesIn passes the content of some publishers in the given ranges to send, in pages, which may be empty. It fails if this
	// store may have lost any of that content.
	HashesIn(ctx context.Context, spans []Span, publishers []peer.ID, send func([]RecordHashes) error) error
	// Restore adds postings to existing records. It skips a record unless the publisher added it at or below its position in
	// bounds, so it never brings back removed content. It works on a frozen store too.
	Restore(page []RecordHashes, bounds map[peer.ID]uint64) error
	// Flush makes the restored postings durable. It fails if the store has recovered from a disk failure since the loss was
	// read, because that may have discarded them.
	Flush(ctx context.Context, loss Loss) error
	// MarkRestored clears the record of lost postings. It returns false if there was a further loss.
	MarkRestored(loss Loss) (bool, error)
	// WithPartialAds returns the publishers that have a large advertisement of which only a part is stored.
	WithPartialAds() ([]peer.ID, error)
	// RestartPartialAds makes those advertisements of a publisher start over. Its sync must not be running.
	RestartPartialAds(publisher peer.ID) error
}

// ScrubCursor is a point in a pass over the whole store. The zero value is its start.
type ScrubCursor struct {
	Region int    `json:",omitzero"`  // the number of regions of the postings that are done
	Row    []byte `json:",omitempty"` // the key of the next row, once all regions are done
}

// IsZero reports whether c is the start of a pass.
func (c ScrubCursor) IsZero() bool { return c.Region == 0 }

// Span is a range of hashes, as its first and its last 64-bit prefix.
type Span = [2]uint64

// Loss describes the postings that a store may have lost.
type Loss struct {
	Spans []Span
	// Version changes with each further loss, and Incarnation when the store recovers from a disk failure.
	Version, Incarnation uint64
}

// RecordHashes lists hashes that a publisher has advertised for one provider and context ID.
type RecordHashes struct {
	Publisher, Provider peer.ID
	ContextID           []byte
	Hashes              []postings.Hash
}
