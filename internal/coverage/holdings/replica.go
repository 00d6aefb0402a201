package holdings

import (
	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/coverage/branch"
)

// Replica is what one indexer has reported about one publisher's chain.
type Replica struct {
	*admin.CoveredPublisher
	Frozen bool
	Zone   string // the indexer's zone; see [DomainOf]
	// Rough is true if the report omits content beyond the ranges, as those of the assigner do.
	Rough bool
	End   branch.End   // End.Indexer identifies the indexer
	Known branch.Known // the ends of other indexers that are on this indexer's branch
	// RetriedAds is the number of advertisements in the digest Retried, if that is set.
	RetriedAds uint64

	// The remaining fields are not part of a coverage report. Only the assigner sets them.

	// The content of an indexer does not count if it is Unavailable, Damaged or Leaving. Leaving means that the pool does not
	// expect the indexer to get the content either.
	Unavailable, Damaged, Leaving bool
	// Tolerance is the number of advertisements by which the indexer may lag, because it is expected to catch up.
	Tolerance uint64
	// Plain is true if the indexer has no roles API, and therefore reports neither ranges nor heights. TookOver is true if it
	// got the publisher by a handoff.
	Plain, TookOver bool
	// Current is true if the indexer has applied all advertisements that it knows, and Pending if it has yet to apply some.
	// Stalled is true if it cannot reach the publisher.
	Current, Pending, Stalled bool
	// Loose is true if the indexer has content but no checkpoint.
	Loose bool
	// GivenUp is the same as in admin.PublisherRole, and Compares is the same as in admin.NodeStatus.
	GivenUp  string
	Compares bool
}

// ReplicasOf returns one Replica for each publisher in a coverage report.
func ReplicasOf(c admin.Coverage, known branch.Known) []Replica {
	replicas := make([]Replica, len(c.Publishers))
	for i := range c.Publishers {
		p := &c.Publishers[i]
		replicas[i] = Replica{
			CoveredPublisher: p, Frozen: c.Frozen, Zone: c.Zone, Known: known,
			End:        branch.EndOf(c.ID, p.Ranges, p.Mark, p.Passed, p.Height).WithBeyond(p.BeyondGap),
			RetriedAds: p.Ahead - min(p.Above, p.Ahead),
		}
	}
	return replicas
}

// ingests reports whether the indexer stores the publisher's new advertisements.
func (r *Replica) ingests() bool { return r.Role == admin.RoleOwner && !r.Frozen }

// endHeight returns the height at which the indexer's last range has ended. It returns 0 if the range is open, or the height is unknown.
func (r *Replica) endHeight() uint64 {
	switch {
	case len(r.Ranges) == 0 || r.Ranges[len(r.Ranges)-1].To == "":
		return 0
	case r.Role == admin.RoleHolder && (len(r.Also) > 0 || r.Top > 0):
		return 0 // EndHeight is that of its content beyond the ranges
	case r.Role == admin.RoleHolder:
		return r.EndHeight
	}
	return r.Height
}

func (r *Replica) hasCheckpoint() bool { return r.Mark != "" || max(r.Height, r.Top) > 0 }

// part returns what the indexer contributes to a replica of the given height.
func (r *Replica) part(height uint64) Part {
	if r.Plain && r.Current && !r.TookOver && !r.Frozen {
		return Part{Ranges: []admin.Range{{}}, Height: height}
	}
	// Content without a checkpoint counts only once the indexer has got all that it can.
	settled := r.Loose && (!r.Pending || r.Stalled)
	empty := r.Plain || r.Loose && !settled || !r.Loose && !r.hasCheckpoint()
	return Part{Ranges: r.Ranges, Height: r.Height + r.Tolerance, Empty: empty && r.Tolerance == 0, LacksContent: len(r.Lacks) > 0}
}

// Count returns the number of complete replicas of a chain that reach the given height, up to the limit. It looks only at ranges
// and heights, so it is no substitute for [Compare].
func Count(replicas []Replica, height uint64, limit int) int {
	var parts []Part
	for i := range replicas {
		if r := &replicas[i]; !r.Leaving {
			parts = append(parts, r.part(height))
		}
	}
	return Copies(parts, admin.Range{}, height, limit)
}

// Progress returns an upper bound of the number of a chain's advertisements that an indexer has applied.
func Progress(p *admin.CoveredPublisher) uint64 { return max(p.Height+p.Above, p.Top) }

// Walked returns the number of a chain's advertisements that an indexer has read. An indexer applies a removal as soon as it
// has read it, even if it is frozen or still has older advertisements to apply.
func Walked(p *admin.CoveredPublisher) uint64 { return p.Height + max(p.Above, p.Ahead) }

// MayMissRemovals reports whether the indexer of own has read less of the chain than that of other.
func MayMissRemovals(own, other *admin.CoveredPublisher) bool {
	if own.Mark == other.Mark && own.Passed == "" && other.Passed == "" {
		// Equal replicas can disagree about their height, because it may be an estimate.
		return Walked(own)-own.Height < Walked(other)-other.Height
	}
	return Walked(own) < Walked(other)
}
