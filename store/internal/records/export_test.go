package records

import (
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/state"
)

// Lookup exports lookup for tests.
type Lookup = lookup

// FindInRows is like Find, but bypasses the record cache.
func FindInRows(s *state.State, mh multihash.Multihash) (values []Value, err error) {
	err = readConsistently(s, func(l *lookup) error {
		l.takeSnapshot()
		ids, err := s.Index.Find(s.Index.HashOf(mh))
		if err == nil {
			values, err = l.appendValues(nil, ids)
		}
		return err
	})
	return values, err
}

var (
	ReadConsistently = readConsistently
	SweepRemoved     = sweepRemoved
)
