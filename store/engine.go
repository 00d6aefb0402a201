package store

import (
	"github.com/signpost-index/signpost/store/internal/engine"
)

// Close makes everything durable and closes the store. Methods that are under way end first;
// later ones give ErrClosed. Closing twice is fine.
func (s *Store) Close() error { return s.state.Close() }

// Probe writes, reads and removes a row and makes that durable. nil: the store takes changes,
// and its disk keeps them.
func (s *Store) Probe() error { return s.state.Probe() }

// Changes returns a number that changes with everything but postings, before the method that
// made the change returns. As long as Changes returns the same number, what was read after it
// still holds.
func (s *Store) Changes() uint64 { return s.state.Changes.Load() }

// CheckFormat refuses the number of a format that Open does not take: ErrNewerFormat,
// ErrOldFormat.
func CheckFormat(number int) error { return engine.CheckFormat(number) }

// SecretID tells one index secret from another without saying what it is.
func SecretID(secret []byte) string { return engine.SecretID(secret) }

// OffHeapBytes is how much of Config.MemoryBytes is used outside of Go's heap, for a
// process that limits its heap (runtime/debug.SetMemoryLimit).
func OffHeapBytes(memoryBytes int64) int64 { return engine.OffHeapBytes(memoryBytes) }
