package plan

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// Needing returns the publishers whose owners, or the replicas of any segment, would be too few without an indexer. If there are any, it
// must be drained before it leaves the pool. For a draining indexer, one other replica is enough, so that a pool can shrink to fewer
// machines than replicas. Another indexer's promise counts only while that one works.
func Needing(v View, indexer peer.ID) []peer.ID {
	t := newTally(v)
	var needing []peer.ID
	for _, e := range t.indexers {
		for n := 0; e.ID == indexer && e.isForeign && !e.Lost && n < len(e.Held); n++ {
			needing = append(needing, e.Held[n].Publisher) // no other member can promise the content of a foreign one
		}
	}
	pool := t.pool()
	i := slices.IndexFunc(pool.Members, func(m placement.Member) bool { return m.ID == indexer })
	if i < 0 { // it is foreign, or has been given up as lost
		slices.Sort(needing)
		return needing
	}
	reports, isDraining := pool.Members[i].Reports, pool.Members[i].IsDraining
	pool.Members = slices.Delete(pool.Members, i, i+1) // the quorum then asks only for the zones that remain
	for p, own := range reports {
		quorum := pool.Quorum(p)
		if isDraining || len(own.Segments) == 0 { // if nothing has been read yet, somebody must still keep trying
			quorum = placement.Quorum{Members: 1, Zones: 1}
		}
		if isNeeded(pool, quorum, indexer, p, own) {
			needing = append(needing, p)
		}
	}
	slices.Sort(needing)
	return needing
}

// isNeeded reports whether the other members would refuse to let an indexer drop all that it has of a publisher.
func isNeeded(others *placement.Pool, quorum placement.Quorum, indexer, p peer.ID, own segment.Report) bool {
	withdrawn := segment.Report{Role: own.Role, Segments: make(map[segment.ID]segment.Holding, len(own.Segments))}
	if own.Role == segment.Owner {
		withdrawn.Role = segment.LeavingOwner
	}
	for id, h := range own.Segments {
		h.IsLeaving = true
		withdrawn.Segments[id] = h
	}
	approval := others.ApproveWith(quorum, indexer, p, withdrawn)
	return approval.KeepLog || len(approval.Keep) > 0
}
