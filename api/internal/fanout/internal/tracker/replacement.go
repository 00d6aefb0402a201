package tracker

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// holding describes the part of one publisher's content that one backend stores.
type holding struct {
	backend    string
	incomplete bool // the backend has lost content, and therefore replaces no other
	holdings.Replica
}

// Replacement is a stale replica, and the current replicas of the same publisher. They have all of its content, or that of the older
// advertisements. The latter is usual in a pool that is short of space, because its indexers freeze at different heights.
type Replacement struct {
	stale   holdings.Replica
	current []holding
	extent  replaced // what all current replicas have together
}

// replaced describes which content of a stale replica other replicas have.
type replaced struct {
	all  bool
	upTo uint64 // if all is false, the height up to which they have the chain
}

// includes reports whether the other replicas have the content of a result. The height of a result is that of the newest advertisement
// for its context, so no later one has added the content. It is 0 if unknown.
func (r replaced) includes(height uint64) bool { return r.all || 0 < height && height <= r.upTo }

// CoversWithout reports whether the current replicas have the content of a result at the given height, even without the named backends.
func (r *Replacement) CoversWithout(absent []string, height uint64) bool {
	return r.extentWithout(absent).includes(height)
}

func (r *Replacement) extentWithout(absent []string) replaced {
	var others []holdings.Replica
	for _, h := range r.current {
		if !slices.Contains(absent, h.backend) {
			others = append(others, h.Replica)
		}
	}
	switch {
	case len(others) == 0:
		return replaced{}
	case holdings.Compare(others, r.stale, holdings.ReportedContent, 1).Enough():
		return replaced{all: true}
	}
	return replaced{upTo: holdings.PrefixHeight(others, r.stale)}
}

// findReplacements returns the replacement of each stale replica that has one.
func findReplacements(all []Holdings, lags map[replicaKey]lag, supply map[peer.ID][]holding) map[replicaKey]*Replacement {
	if len(lags) == 0 {
		return nil
	}
	replacements := make(map[replicaKey]*Replacement)
	for _, h := range all {
		for _, needed := range h.baselineContent() {
			key := replicaKey{h.Backend, needed.Publisher}
			// An empty replica has no removed content. Its results are newer than its report, so no other replica may have them yet.
			if !lags[key].stale || needed.IsEmptyOwner() {
				continue
			}
			// The baseline can be older than the report. Two equal replicas would each be ahead of the other's baseline.
			latest := needed.CoveredPublisher
			for _, own := range supply[needed.Publisher] {
				if own.backend == h.Backend {
					latest = own.CoveredPublisher
				}
			}
			r := &Replacement{stale: needed}
			for _, other := range supply[needed.Publisher] {
				// Two replicas can each miss removals that the other has. The one that has read further then counts as current.
				isCurrent := !lags[replicaKey{other.backend, needed.Publisher}].stale ||
					other.backend != h.Backend && holdings.MayMissRemovals(latest, other.CoveredPublisher)
				// A replica that is being released may be deleted already, so the absence of a record there does not show a removal.
				if isCurrent && !other.incomplete && !other.Releasing {
					r.current = append(r.current, other)
				}
			}
			r.extent = r.extentWithout(nil)
			if r.extent != (replaced{}) {
				replacements[key] = r
			}
		}
	}
	return replacements
}
