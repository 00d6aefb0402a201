package store

// Condition returns the store's current problems. For a closed store, it normally returns the zero Condition.
func (s *Store) Condition() Condition { return s.engine.Condition() }

// Probe checks that the store and its disk accept writes. It writes, reads and deletes a row, and then syncs
// the log.
func (s *Store) Probe() error { return s.state.Probe() }

// Changes returns a counter that callers can use to validate cached reads. Every modification, other than
// adding postings, changes the counter before the modifying method returns. Data read after a call to Changes
// remains valid for as long as Changes returns the same value.
func (s *Store) Changes() uint64 { return s.state.Changes.Load() }

// Counts returns the exact numbers of postings, records and unreclaimed postings.
func (s *Store) Counts() (Counts, error) { return s.engine.Counts() }

// Stats returns size statistics of the store. It reads a few hundred blocks, whereas Counts reads none.
func (s *Store) Stats() (Stats, error) { return s.records.Stats() }

// DiskUsage returns the size of the store on disk in bytes, including the write-ahead log. It returns 0 if the
// store is closed.
func (s *Store) DiskUsage() int64 { return s.engine.DiskUsage() }

// MinFree returns the number of bytes that must be free on the store's file system to guarantee that the store accepts
// content. This is slightly more than Config.ReserveBytes, or 0 if that reserve is disabled.
func (s *Store) MinFree() int64 { return s.engine.MinFree() }
