package holdings

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/coverage/branch"
)

// Replica is what one indexer has reported about one publisher's chain.
type Replica struct {
	*admin.CoveredPublisher
	Frozen bool
	// Rough is true if the assigner has relayed the report, which then omits content beyond the ranges.
	Rough bool
	End   branch.End
	Known branch.Known // the ends of other indexers that are on this indexer's branch
}

// ReplicasOf returns one Replica for each publisher in a coverage report.
func ReplicasOf(c admin.Coverage, known branch.Known) []Replica {
	replicas := make([]Replica, len(c.Publishers))
	for i := range c.Publishers {
		p := &c.Publishers[i]
		replicas[i] = Replica{CoveredPublisher: p, Frozen: c.Frozen, End: branch.EndOf(c.ID, p.Ranges, p.Mark, p.Passed), Known: known}
	}
	return replicas
}

func (r Replica) part() Part {
	return Part{Ranges: r.Ranges, Height: r.Height, Empty: r.Mark == "" && max(r.Height, r.Top) == 0, Leans: len(r.Lacks) > 0}
}

// Progress returns an upper bound of the number of a chain's advertisements that an indexer has applied.
func Progress(p *admin.CoveredPublisher) uint64 { return max(p.Height+p.Above, p.Top) }

// Contains reports whether the other replicas together have the content of needed, up to its checkpoint. They must have its
// off-chain content, and one of these:
//
//   - The complete chain, on the same branch and at least to the same height.
//   - Each of its ranges.
func Contains(others []Replica, needed Replica) bool {
	var parts []Part
	var offChain []string
	for _, r := range others {
		part := r.part()
		part.Empty = part.Empty || !r.Known.Has(r.End, needed.End)
		parts = append(parts, part)
		offChain = append(offChain, r.OffChainParts...)
	}
	has := func(stretch admin.Range, height uint64) bool { return Copies(parts, stretch, height, 1) > 0 }
	switch {
	case needed.OffChain && !OffChainCovered(needed.OffChainParts, offChain):
		return false
	case needed.Role == admin.RoleOwner && needed.part().Empty, has(admin.Range{}, max(needed.Height, needed.Top)):
		return true
	case needed.Rough || len(needed.Also) > 0 || needed.Top > 0:
		return false
	}
	return !slices.ContainsFunc(needed.Ranges, func(r admin.Range) bool { return !has(r, needed.Height) })
}

// Continues reports whether one of the other replicas ingests the chain, and has applied as many advertisements as needed has.
//
// This covers the advertisements beyond the checkpoint, which Contains ignores. They are compared by count, because all owners
// apply them in the same order.
func Continues(others []Replica, needed Replica) bool {
	return slices.ContainsFunc(others, func(r Replica) bool {
		applied := r.Height
		if !r.Unsure {
			applied += r.Above
		}
		return r.Role == admin.RoleOwner && !r.Frozen && applied >= Progress(needed.CoveredPublisher)
	})
}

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
