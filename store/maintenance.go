package store

import "context"

// Compact frees as much disk space as possible. It deletes the remains of removed providers and records, and
// compacts each database into a single level, so that a lookup reads from only one place.
//
// Compact rewrites the whole index, which takes minutes per hundred million postings. It needs as much free
// space as the largest part that it rewrites at one time. It can be canceled through ctx at any time, and the
// work done until then is kept.
func (s *Store) Compact(ctx context.Context) error { return s.records.Compact(ctx) }

// Checkpoint writes a consistent copy of the store to dir, which must not exist but whose parent must. The copy is
// equivalent to the state after a crash during the call, and contains all commits made before the call. The copy does
// not contain Config.Secret, and must be opened with the same secret as the original.
//
// The store remains usable during the call. Files are hard-linked if possible, so a copy on the same file
// system needs little space until the originals are replaced. After an error, the caller must remove dir.
func (s *Store) Checkpoint(dir string) error { return s.engine.Checkpoint(dir) }
