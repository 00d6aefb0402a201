// Package holdings compares what the indexers of a pool store. [Compare] decides whether some indexers have another's content, for
// lookups, repairs, upgrades and health. [Confirmed] decides when the pool may report an advertisement as indexed. The timers on which
// these decisions depend are in timers.go.
package holdings

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// Replica is what one indexer has reported about one publisher. Its Log is nil if the indexer reports none, like storetheindex. Such an
// indexer replaces no other, and no other replaces it.
type Replica struct {
	*admin.CoveredPublisher
	Indexer peer.ID
	Frozen  bool
	Zone    string // the indexer's zone; see placement.DomainOf

	// The remaining fields are not part of a coverage report.

	// The content of an indexer does not count if the indexer is Unavailable, Damaged or Leaving. If it is Leaving, the pool also does not
	// expect it to get the content later.
	Unavailable, Damaged, Leaving bool
	// MayLag is true if the indexer counts as having all of the segment that a reader is writing, provided that it keeps up with it.
	MayLag bool
}

// ReplicasOf returns one Replica for each publisher in a coverage report.
func ReplicasOf(c admin.Coverage) []Replica {
	replicas := make([]Replica, len(c.Publishers))
	for i := range c.Publishers {
		replicas[i] = Replica{CoveredPublisher: &c.Publishers[i], Indexer: c.ID, Frozen: c.Frozen, Zone: c.Zone}
	}
	return replicas
}

// Without returns a copy of the replicas in which the content of the omitted ones does not count.
func Without(replicas []Replica, omit func(Replica) bool) []Replica {
	replicas = slices.Clone(replicas)
	for i, r := range replicas {
		replicas[i].Leaving = r.Leaving || omit(r)
	}
	return replicas
}

// isIngesting reports whether the indexer gets the items of new advertisements. r.Log must not be nil.
func (r *Replica) isIngesting() bool { return r.Log.Role == segment.Owner && !r.Frozen }

// MayMissRemovals reports whether the indexer that reported own has yet to apply entries that it can get from the indexer that reported
// other.
func MayMissRemovals(own, other *admin.CoveredPublisher) bool {
	if own.Log == nil || other.Log == nil {
		return false
	}
	// Only an owner can pass its entries on. A holder is ahead for ever if it has applied entries that were lost with their owners.
	return other.Log.Role != segment.Holder && !own.Log.HasApplied(other.Log.Report)
}
