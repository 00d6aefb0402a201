package records

import (
	"hash/maphash"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
)

// Value is one result of Find: a record that contains the multihash. Publisher has written the metadata, and Pos is the time of that
// entry in its log, or 1 if that is unknown. The caller must not modify ContextID or Metadata.
type Value struct {
	Provider            peer.ID
	ContextID, Metadata []byte
	Publisher           peer.ID
	Pos                 rows.Position
	// Relayed is true if the record was written by Relay instead of an ad. Publisher and Pos are then zero.
	Relayed bool
}

// MaxFew is the threshold for popular multihashes: a multihash with more postings than this is popular.
const MaxFew = 256

// Group is a non-empty set of records that have the same provider, publisher, protocols and contextual extended
// providers.
type Group struct {
	// Newest is the record that Refs[0] refers to.
	Newest Value
	// Extended is true if the records' contexts have extended providers.
	Extended bool
	// Refs lists the records, newest first.
	Refs []Ref
}

// Ref refers to one version of a record.
type Ref struct {
	ID  uint64
	Pos uint64 // a rows.Position
	// Context and Metadata are short hashes (see Fingerprint) of the record's context ID and metadata.
	Context, Metadata uint32
}

var fingerprintSeed = maphash.MakeSeed()

// Fingerprint returns a short hash of b. It is valid only within this process.
func Fingerprint(b []byte) uint32 { return uint32(maphash.Bytes(fingerprintSeed, b)) }
