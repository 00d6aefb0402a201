package state

import "maps"

// Authors lists the publishers that have written to the records of one provider. No row has that list, so it comes from a scan of the
// records, which can take minutes. Writers keep it up to date from the start of that scan. It exists only in memory.
type Authors struct {
	// Examples maps the number of each publisher to one of its records. That record may have been deleted since.
	Examples map[uint32]uint64
	// Next is the key at which the scan continues, or nil if the scan has not started or is complete.
	Next     []byte
	Complete bool

	shared *Authors // the store's own value, of which this is a copy
}

// AuthorsOf returns a copy of what is known about the provider with the given number, and starts tracking it. A scan must use a snapshot
// that is taken afterward.
func (s *State) AuthorsOf(provider uint32) (a Authors) {
	s.BetweenTransactions(func() {
		if s.authors[provider] == nil {
			s.authors[provider] = &Authors{Examples: make(map[uint32]uint64)}
		}
		a = *s.authors[provider]
		a.Examples, a.shared = maps.Clone(a.Examples), s.authors[provider]
	})
	return a
}

// SaveAuthors records the progress of a scan. a must come from AuthorsOf. It has no effect if the tracking has ended in between.
func (s *State) SaveAuthors(a Authors) {
	s.BetweenTransactions(func() {
		maps.Copy(a.shared.Examples, a.Examples)
		if !a.shared.Complete {
			a.shared.Next, a.shared.Complete = a.Next, a.Complete
		}
	})
}

// ForgetAuthors ends the tracking of a provider.
func (s *State) ForgetAuthors(provider uint32) {
	s.BetweenTransactions(func() { delete(s.authors, provider) })
}

// NoteAuthor records that a publisher has written to a record of a provider. It ignores the publisher number 0.
func (t *Tx) NoteAuthor(provider, publisher uint32, record uint64) {
	if a := t.State.authors[provider]; a != nil && publisher != 0 && a.Examples[publisher] == 0 {
		a.Examples[publisher] = record
	}
}
