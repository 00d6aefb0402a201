package exchange

import (
	"hash/maphash"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Position is the sequence number of an advertisement in its publisher's chain. Positions strictly increase
// along the chain and may have gaps; 0 means none. Positions of different publishers are not comparable.
type Position uint64

// Value is one result of Find: a record that contains the multihash. Publisher and Pos identify the ad that
// wrote the metadata. The caller must not modify ContextID or Metadata.
type Value struct {
	Provider            peer.ID
	ContextID, Metadata []byte
	Publisher           peer.ID
	Pos                 Position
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
	Pos uint64 // a store.Position
	// Context and Metadata are short hashes (see Fingerprint) of the record's context ID and metadata.
	Context, Metadata uint32
}

var fingerprintSeed = maphash.MakeSeed()

// Fingerprint returns a short hash of b. It is valid only within this process.
func Fingerprint(b []byte) uint32 { return uint32(maphash.Bytes(fingerprintSeed, b)) }
