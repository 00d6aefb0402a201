package state

import "github.com/libp2p/go-libp2p/core/peer"

// Memory is the in-memory state without its caches.
type Memory struct {
	Publishers map[peer.ID]*Publisher
	Frozen     bool
	Announced  map[peer.ID]bool
}

// MemoryOf returns the in-memory state of a store that is idle or closed.
func MemoryOf(s *State) Memory {
	return Memory{s.publishers, s.freezeCommitted, s.announced}
}
