package store

import (
	"github.com/signpost-index/signpost/store/internal/postings"
)

// Turn is a worker's permission to use a CPU while lookups are being served.
type Turn = postings.Turn

// Turn returns a Turn for a new worker. A worker that decodes and puts a lot of content should call Turn.Take before
// each unit of work, so that CPUs remain available for lookups.
func (s *Store) Turn() Turn {
	if s.state.Enter() != nil {
		return Turn{}
	}
	defer s.state.Exit()
	return s.state.Index.Turn()
}
