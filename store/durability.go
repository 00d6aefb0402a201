package store

import "context"

// Durable returns the latest commit that would survive a power loss. All earlier commits are also durable,
// except those lost to a disk failure, for which WaitDurable returns ErrFailed.
func (s *Store) Durable() Seq { return s.engine.Durable() }

// WaitDurable waits until commit seq is durable. All earlier commits are then durable too, unless a disk
// failure lost them. WaitDurable does not trigger a sync.
//
// It returns ErrFailed if the commit was lost or the disk failed before the commit became durable, ErrClosed if
// the store was closed, and ctx.Err() if ctx is done.
func (s *Store) WaitDurable(ctx context.Context, seq Seq) error {
	return s.engine.WaitDurable(ctx, seq)
}

// Sync makes all commits before the call durable.
func (s *Store) Sync() error { return s.engine.Sync() }

// SyncSoon requests an immediate sync of all earlier commits, and returns without waiting for it. Callers can
// then wait with WaitDurable. All commits made while one sync is running share the next sync.
func (s *Store) SyncSoon() { s.engine.SyncSoon() }

// SyncShortly is like SyncSoon, but is meant for callers that do not wait for the result. The sync starts
// within 50 ms, and is shared by all calls in that interval.
func (s *Store) SyncShortly() { s.engine.SyncShortly() }

// Flush writes all earlier commits to the operating system, so that they survive a crash of the process. It
// does not sync, so they may not survive a power loss; see Durable.
func (s *Store) Flush() error { return s.engine.Flush() }

// Recovered returns a channel that is closed the next time the store recovers from a disk failure (see
// ErrFailed). As after a restart, commits that were not durable are then lost, so the caller must discard any
// state that it read earlier.
func (s *Store) Recovered() <-chan struct{} { return s.engine.Recovered() }
