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

// Replacement is a stale replica, and the current replicas of the same publisher, which together have all of its reported content.
type Replacement struct {
	stale   holdings.Replica
	current []holding
}

// CoversWithout reports whether the current replicas have the content of the stale one, even without the named backends.
func (r *Replacement) CoversWithout(absent []string) bool {
	var others []holdings.Replica
	for _, h := range r.current {
		if !slices.Contains(absent, h.backend) {
			others = append(others, h.Replica)
		}
	}
	return len(others) > 0 && holdings.Compare(others, r.stale, holdings.ReportedContent, 1).Enough()
}

// findReplacements returns the replacement of each stale replica that has one.
func findReplacements(all []Holdings, lags map[replicaKey]lag, supply map[peer.ID][]holding) map[replicaKey]*Replacement {
	if len(lags) == 0 {
		return nil
	}
	replacements := make(map[replicaKey]*Replacement)
	for _, h := range all {
		for _, needed := range h.baseline().content() {
			key := replicaKey{h.Backend, needed.Publisher}
			// An empty replica has no removed content. Its results are newer than its report, so no other replica may have them yet.
			if !lags[key].stale || needed.Log == nil || !needed.Log.HasItems() {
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
				// Two replicas can each miss removals that the other has. Each then counts as current for the other.
				isCurrent := !lags[replicaKey{other.backend, needed.Publisher}].stale ||
					other.backend != h.Backend && holdings.MayMissRemovals(latest, other.CoveredPublisher)
				// A replica that is being released may be deleted already, so the absence of a record there does not show a removal.
				if isCurrent && !other.incomplete && !other.Releasing {
					r.current = append(r.current, other)
				}
			}
			if r.CoversWithout(nil) {
				replacements[key] = r
			}
		}
	}
	return replacements
}
