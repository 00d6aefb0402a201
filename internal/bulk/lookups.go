package bulk

import (
	"context"
	"hash/maphash"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"
)

// NewLookups returns a Lookups[store.Value] for a *store.Store. Each result has its own cache, so call it once per
// store. It is set by package store.
var NewLookups func(store any) any

// MaxFew is the maximum number of postings of a multihash that is not popular.
const MaxFew = 256

// Lookups finds the records of a multihash, and lets the caller choose among those of a popular one without reading
// them all. It is safe for concurrent use. V is store.Value, which this package cannot import.
type Lookups[V any] interface {
	// FindFew is like Store.Find, unless the multihash is popular. It then returns no records, at little cost. A multihash
	// may still count as popular for some time after its records have been removed.
	FindFew(mh multihash.Multihash) (records []V, popular bool, err error)

	// FindPopular returns a summary of all records of a multihash. It reflects every change that completed before the
	// call. The first call reads the row of each record; later calls read only rows that have changed. Concurrent calls
	// share that work. Canceling ctx ends only the wait for another call, so that slow reads complete eventually.
	FindPopular(ctx context.Context, mh multihash.Multihash) (Popular[V], error)

	// ProviderVersion returns the version to remember for a Store.ProviderView that is read after the call.
	ProviderVersion() uint64

	// ProviderChanged reports whether a provider's view may have changed since ProviderVersion returned version.
	ProviderChanged(id peer.ID, version uint64) bool
}

// Popular is an immutable summary of the records of one multihash.
type Popular[V any] interface {
	// Groups returns the records, divided into groups. The caller must not modify the result.
	Groups() []Group[V]

	// Read reads records. The i-th result belongs to refs[i], and is nil if the record has been updated or removed since
	// the summary was made.
	Read(refs []Ref) ([]*V, error)
}

// Group is a non-empty set of records that have the same provider, publisher, protocols and contextual extended
// providers.
type Group[V any] struct {
	// Newest is the record that Refs[0] refers to.
	Newest V
	// Extended is true if the records' contexts have extended providers.
	Extended bool
	// Refs lists the records, newest first.
	Refs []Ref
}

// Ref refers to one version of a record.
type Ref struct {
	ID  uint64
	Pos uint64 // a store.Position
	// Context and Metadata are the fingerprints of the context ID and the metadata.
	Context, Metadata uint32
}

var fingerprintSeed = maphash.MakeSeed()

// Fingerprint returns a short hash of b. It is valid only within this process.
func Fingerprint(b []byte) uint32 { return uint32(maphash.Bytes(fingerprintSeed, b)) }
