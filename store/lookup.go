package store

import "github.com/multiformats/go-multihash"

// Find returns the records that contain a multihash, oldest first. The result reflects a single point in time
// during the call. Find never writes. Its cost is linear in the number of records of the multihash.
//
// If there are more than 16,384 records, Find returns 16,384 of them. It takes one record from each provider in
// turn. Within a provider, it takes one for each set of retrieval protocols in turn, starting with the newest.
func (s *Store) Find(mh multihash.Multihash) ([]Value, error) { return s.records.Find(mh) }

// FindBatch is like Find for up to MaxBatch multihashes. The i-th result belongs to mhs[i], and all results
// reflect the same point in time. If some lookups fail, FindBatch returns an UndecidedError, and the remaining
// results may each reflect a different point in time.
func (s *Store) FindBatch(mhs []multihash.Multihash) ([][]Value, error) {
	return s.records.FindBatch(mhs)
}
