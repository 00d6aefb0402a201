package changetrack

import (
	"maps"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"
)

// Subset tracks the publishers that meet a condition. It is not safe for concurrent use.
type Subset struct {
	log   *Log
	all   func() []peer.ID
	meets func(peer.ID) bool

	next    Position
	members map[peer.ID]bool
}

// NewSubset returns a Subset. The function all must list every publisher that can meet the condition, and the condition may depend only
// on state whose changes are noted in the log.
func NewSubset(log *Log, all func() []peer.ID, meets func(peer.ID) bool) *Subset {
	return &Subset{log: log, all: all, meets: meets}
}

// Current returns the publishers that meet the condition, sorted.
func (s *Subset) Current() []peer.ID {
	changes := s.log.Since(s.next)
	if changes.All {
		s.members, changes.Publishers = make(map[peer.ID]bool), s.all()
	}
	for _, id := range changes.Publishers {
		if s.meets(id) {
			s.members[id] = true
		} else {
			delete(s.members, id)
		}
	}
	s.next = changes.Next
	return slices.Sorted(maps.Keys(s.members))
}
