package store

// Probe checks that the store and its disk accept writes. It writes, reads and deletes a row, and then syncs
// the log.
func (s *Store) Probe() error { return s.state.Probe() }

// Changes returns a counter that callers can use to validate cached reads. Every modification, other than
// adding postings, changes the counter before the modifying method returns. Data read after a call to Changes
// remains valid for as long as Changes returns the same value.
func (s *Store) Changes() uint64 { return s.state.Changes.Load() }
