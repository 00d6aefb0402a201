package store

import (
	"context"
	"time"
)

// OpenKeys registers a follower of the index keys. ScanKeys returns the keys of the multihashes that were put
// before this call, and FollowKeys returns all later ones. If the follower is already registered, it starts
// over.
func (s *Store) OpenKeys(ctx context.Context, follower string) (Keys, error) {
	return s.engine.OpenKeys(ctx, follower)
}

// ResumeKeys registers a follower that continues with FollowKeys from the epoch and offset at which an earlier
// follower stopped. It returns ErrKeysGone if the keys since then are no longer retained, in which case the
// follower must call OpenKeys.
func (s *Store) ResumeKeys(epoch, follower string, from uint64) (Keys, error) {
	return s.engine.ResumeKeys(epoch, follower, from)
}

// ScanKeys calls fn for the keys of a region in ascending order, possibly with duplicates. A key is the first
// 64 bits of the keyed hash of a multihash. If ScanKeys returns an error, some keys may have been missed.
func (s *Store) ScanKeys(region int, fn func(key uint64)) error {
	return s.engine.ScanKeys(region, fn)
}

// ScanKeysFrom is like ScanKeys, but starts at the key from and covers the rest of that key's region. It stops
// early if fn returns false.
func (s *Store) ScanKeysFrom(from uint64, fn func(key uint64) bool) error {
	return s.engine.ScanKeysFrom(from, fn)
}

// FollowKeys returns the keys that were added at or after the offset from, waiting up to half a second for some
// to arrive. The follower acknowledges them by passing the end offset of this response as from in its next
// call.
//
// lease is how long the follower may rely on its set of keys, measured from the start of the call. It is 0 if
// more keys remain to be fetched, or if the follower did not acknowledge the previous response. No ad is
// reported as durable until every follower with a valid lease has its keys.
//
// If FollowKeys returns ErrKeysGone, the follower must start over with OpenKeys.
func (s *Store) FollowKeys(ctx context.Context, epoch, follower string, from uint64) (keys []uint64, lease time.Duration, err error) {
	return s.engine.FollowKeys(ctx, epoch, follower, from)
}
