package storeapi

import (
	"context"
	"hash/maphash"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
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

// Lookups finds the records of a multihash. For a popular multihash, which has very many records, it provides a
// summary, so that the caller can choose records without reading all of them. A Lookups is safe for concurrent use.
type Lookups interface {
	// FindFew is like Store.Find, except for a popular multihash (see MaxFew). For such a multihash, FindFew quickly
	// returns no records and sets popular. A multihash may remain popular for some time after its records have been
	// removed.
	FindFew(mh multihash.Multihash) (records []Value, popular bool, err error)

	// FindPopular returns a summary of all records of a multihash. The summary reflects every change that completed
	// before the call. The first call reads the row of each record; later calls read only rows that have changed.
	// Concurrent calls share that work. Canceling ctx stops a call that is waiting for another call, but does not
	// interrupt the reads, so even slow reads complete eventually.
	FindPopular(ctx context.Context, mh multihash.Multihash) (Popular, error)

	// ProviderVersion returns the current version of the provider registry. To cache a Store.ProviderView, call
	// ProviderVersion before reading the view. Later, pass the version to ProviderChanged to check whether the cached
	// view is still valid.
	ProviderVersion() uint64

	// ProviderChanged reports whether a provider's view may have changed since ProviderVersion returned version.
	ProviderChanged(id peer.ID, version uint64) bool
}

// Popular is an immutable summary of the records of one multihash.
type Popular interface {
	// Groups returns the records, divided into groups. The caller must not modify the result.
	Groups() []Group

	// Read returns the records that refs refer to, in the same order. A result is nil if its record has been updated or
	// removed since the summary was made.
	Read(refs []Ref) ([]*Value, error)
}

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
