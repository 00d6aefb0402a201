package engine

// Counts contains exact totals that are cheap to read.
type Counts struct {
	// Postings is the number of multihashes that committed ads have added and that have not been removed since.
	// A multihash that two ads add to the same record is counted twice.
	Postings uint64
	// Records is the number of (provider, context ID) pairs that have metadata. The records of a removed
	// provider are included until they have been deleted in the background.
	Records uint64
	// Garbage is the number of postings of removed records whose space has not been reclaimed.
	Garbage uint64
}

// Counts returns the exact numbers of postings, records and unreclaimed postings.
func (c *Store) Counts() (Counts, error) {
	if err := c.s.Enter(); err != nil {
		return Counts{}, err
	}
	defer c.s.Exit()
	return c.s.CurrentCounts(), nil
}

// CurrentCounts is like Counts, but the caller must have called Enter.
func (s *DB) CurrentCounts() Counts {
	s.view.RLock()
	defer s.view.RUnlock()
	return Counts{Postings: s.totals.Postings, Records: s.totals.Records, Garbage: s.totals.Dead}
}
