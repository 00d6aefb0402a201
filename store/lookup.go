package store

import "github.com/multiformats/go-multihash"

// Find returns the records that contain a multihash, oldest first. The result reflects a single point in time
// during the call. Find never writes. Its cost is linear in the number of records of the multihash.
//
// If there are more than 16,384 records, Find returns 16,384 of them. It selects them round-robin among the providers.
// Within a provider, it selects round-robin among the sets of retrieval protocols, newest records first.
func (s *Store) Find(mh multihash.Multihash) ([]Value, error) { return s.records.Find(mh) }

// FindBatch is like Find for up to MaxBatch multihashes. The i-th result belongs to mhs[i], and all results
// reflect the same point in time. If some lookups fail, FindBatch returns an UndecidedError, and the remaining
// results may each reflect a different point in time.
func (s *Store) FindBatch(mhs []multihash.Multihash) ([][]Value, error) {
	return s.records.FindBatch(mhs)
}
