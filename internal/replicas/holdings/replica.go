package holdings

import (
	"cmp"
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/branch"
)

// Replica is what one indexer has reported about one publisher's chain.
type Replica struct {
	*admin.CoveredPublisher
	Frozen bool
	Zone   string // the indexer's zone; see [DomainOf]
	// FromAssigner is true if the assigner has built the report from the indexer's roles. Such a report omits some content beyond the
	// ranges.
	FromAssigner bool
	End          branch.End   // End.Indexer identifies the indexer
	Known        branch.Known // which of the other indexers are known to be on this indexer's branch
	// PendingAds is the number of advertisements that the indexer has read, but has yet to apply.
	PendingAds uint64

	// The remaining fields are not part of a coverage report. Frontends set only Leaving.

	// The content of an indexer does not count if the indexer is Unavailable, Damaged or Leaving. If it is Leaving, the pool also does not
	// expect it to get the content later. In all three cases, its ranges still show the order of advertisements.
	Unavailable, Damaged, Leaving bool
	// Tolerance is the number of advertisements by which the indexer may lag, because it is expected to catch up.
	Tolerance uint64
	// Plain is true if the indexer has no roles API, and therefore reports neither ranges nor heights. TookOver is true if it
	// got the publisher by a handoff.
	Plain, TookOver bool
	// Current is true if the indexer has applied all advertisements that it knows, and Stalled if it cannot reach the publisher.
	Current, Stalled bool
	// HasOnlyTail is true if the indexer has content but no checkpoint, and has fetched all that it can.
	HasOnlyTail bool
	// Filled, Filling and GivenUp are the same as in admin.PublisherRole, and Compares is the same as in admin.NodeStatus.
	Filled   bool
	Filling  bool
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
			PendingAds: p.Ahead - min(p.Above, p.Ahead),
		}
		if p.Log != nil {
			replicas[i].End = branch.End{Indexer: c.ID}
		}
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

// IsEmptyOwner reports whether the indexer owns the publisher, but has not stored any of its advertisements yet.
func (r *Replica) IsEmptyOwner() bool {
	if r.Log != nil {
		return r.Role == admin.RoleOwner && !r.Log.HasItems()
	}
	isAtStart := len(r.Ranges) == 1 && r.Ranges[0] == admin.Range{From: r.Mark}
	omitsCheckpoint := r.Mark == "" && r.Height > 0
	hasOtherContent := r.OffChain || len(r.Spans) > 0 || r.Above > 0 || r.Top > 0
	return r.Role == admin.RoleOwner && isAtStart && !omitsCheckpoint && !hasOtherContent
}

// part returns the ranges that the indexer contributes to a replica. An indexer without the roles API reports no height, so if it has the
// whole chain and is current, it is assumed to have reached the given height.
func (r *Replica) part(height uint64) Part {
	hasSkippedNothing := !r.TookOver && !r.Frozen
	if r.Plain && r.Current && hasSkippedNothing {
		return Part{Ranges: []admin.Range{{}}, Height: height}
	}
	hasCheckpoint := r.Mark != "" || max(r.Height, r.Top) > 0
	empty := r.Plain || !hasCheckpoint && !r.HasOnlyTail
	return Part{
		Ranges: r.Ranges, Spans: r.Spans, Borrowed: r.Borrowed, Layout: r.Layout,
		Height: r.Height + r.Tolerance, Empty: empty && r.Tolerance == 0, LacksContent: len(r.Lacks) > 0,
	}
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

// MayMissRemovals reports whether the indexer that reported own has read less of the chain than the indexer that reported other.
func MayMissRemovals(own, other *admin.CoveredPublisher) bool {
	if own.Log != nil && other.Log != nil {
		// Only an owner can pass its entries on. A holder is ahead for ever if it has applied entries that were lost with their owners.
		return other.Log.Role != segment.Holder && !own.Log.HasApplied(other.Log.Report)
	}
	if own.Mark == other.Mark && own.Passed == "" && other.Passed == "" {
		// Both replicas have the same checkpoint. Their heights can still differ, because a height may be an estimate, so compare only
		// what they have read beyond the checkpoint.
		return Walked(own)-own.Height < Walked(other)-other.Height
	}
	isAtNewestApplied := other.BeyondGap != "" && cmp.Or(own.Passed, own.Mark) == other.BeyondGap
	if isAtNewestApplied && other.AboveHeight == Walked(other) {
		// own has reached the newest advertisement that other has read. The count of other can still be higher: if its checkpoint is
		// stuck on an abandoned branch, the count includes both branches.
		return false
	}
	return Walked(own) < Walked(other)
}
