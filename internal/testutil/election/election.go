// Package election chooses the reader of a chain for tests that have stores, but no daemons.
package election

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// Reader returns the member that the responding owners of a publisher elect, or "" if there is none. current is the reader so far.
func Reader(pool *placement.Pool, publisher, current peer.ID) peer.ID {
	var owners []placement.Candidate
	for _, m := range pool.Members {
		if m.IsDown || m.Reports[publisher].Role != segment.Owner {
			continue
		}
		standing := placement.Standing{IsReady: true, HasRoom: m.Room > 0}
		if m.ID == current {
			standing.Duty = placement.Read
		}
		owners = append(owners, placement.Candidate{ID: m.ID, Standing: standing})
	}
	for i, owner := range owners {
		if placement.Elect(publisher, owner, slices.Concat(owners[:i], owners[i+1:])) == placement.Read {
			return owner.ID
		}
	}
	return ""
}
