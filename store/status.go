package store

// Probe checks that the store and its disk accept writes. It writes, reads and deletes a row, and then syncs
// the log.
func (s *Store) Probe() error { return s.state.Probe() }
