package engine

// Counts are exact and cost one read.
type Counts struct {
	// Postings are multihashes put per committed ad and not removed since: one
	// named by two ads of a record counts twice.
	Postings uint64
	// Records are (provider, context ID) pairs with metadata. Those of a
	// provider being removed count until they are swept.
	Records uint64
	// Garbage are postings of removed records whose space is not given back.
	Garbage uint64
}

// Counts returns the exact counts.
func (c *Store) Counts() (Counts, error) {
	if err := c.s.Enter(); err != nil {
		return Counts{}, err
	}
	defer c.s.Exit()
	return c.s.ShownCounts(), nil
}

// ShownCounts is Counts for a caller that has entered.
func (s *DB) ShownCounts() Counts {
	s.View.RLock()
	defer s.View.RUnlock()
	return Counts{Postings: s.Totals.Postings, Records: s.Totals.Records, Garbage: s.Totals.Dead}
}
