package exchange

import (
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/postings"
)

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
