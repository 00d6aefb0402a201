package store

import (
	"context"
	"time"
)

// OpenKeys registers a follower, which is a frontend that keeps a copy of the index keys. The follower gets the keys of
// existing multihashes from ScanKeys, and the keys of multihashes put after this call from FollowKeys. If the follower
// is already registered, it starts over.
func (s *Store) OpenKeys(ctx context.Context, follower string) (Keys, error) {
	return s.engine.OpenKeys(ctx, follower)
}

// ResumeKeys registers a follower (see OpenKeys) that already has a copy of the keys. The epoch and offset identify the
// point in the stream of keys at which that copy ends, and FollowKeys continues from there. ResumeKeys returns
// ErrKeysGone if the store no longer retains the later keys. The follower must then call OpenKeys.
func (s *Store) ResumeKeys(epoch, follower string, offset uint64) (Keys, error) {
	return s.engine.ResumeKeys(epoch, follower, offset)
}

// ScanKeys calls fn for the keys of a region in ascending order, possibly with duplicates. A key is the first
// 64 bits of the keyed hash of a multihash. If ScanKeys returns an error, some keys may have been missed.
func (s *Store) ScanKeys(region int, fn func(key uint64)) error {
	return s.engine.ScanKeys(region, fn)
}

// ScanKeysFrom is like ScanKeys, but starts at the given key and covers the rest of that key's region. It stops early
// if fn returns false.
func (s *Store) ScanKeysFrom(from uint64, fn func(key uint64) bool) error {
	return s.engine.ScanKeysFrom(from, fn)
}

// FollowKeys returns the keys that were added at or after the given offset in the stream of keys. It waits up to half a
// second for keys to arrive. The follower acknowledges a response by passing offset+len(keys) in its next call.
//
// lease is how long the follower may rely on its set of keys, measured from the start of the call. The lease is 0 if
// more keys remain to be fetched, or if the follower did not acknowledge the previous response. The store does not
// report an ad as durable until every follower with a valid lease has the ad's keys.
//
// If FollowKeys returns ErrKeysGone, the follower must start over with OpenKeys.
func (s *Store) FollowKeys(ctx context.Context, epoch, follower string, offset uint64) (keys []uint64, lease time.Duration, err error) {
	return s.engine.FollowKeys(ctx, epoch, follower, offset)
}
