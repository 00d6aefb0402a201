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

// Distrusted is a stale replica whose results lookups drop, because it may have killed items, or because the current replicas together
// have all of its reported content.
type Distrusted struct {
	stale          holdings.Replica
	current        []holding
	hasKilledItems bool
}

// IsNeededWithout reports whether lookups must use the replica's results after all, if the named backends do not respond.
func (r *Distrusted) IsNeededWithout(absent []string) bool {
	if r.hasKilledItems {
		return false
	}
	var others []holdings.Replica
	for _, h := range r.current {
		if !slices.Contains(absent, h.backend) {
			others = append(others, h.Replica)
		}
	}
	return len(others) == 0 || !holdings.Compare(others, r.stale, holdings.ReportedContent, 1).Enough()
}

// findDistrusted returns the stale replicas whose results lookups drop.
func findDistrusted(all []Holdings, lags map[replicaKey]lag, supply map[peer.ID][]holding) map[replicaKey]*Distrusted {
	if len(lags) == 0 {
		return nil
	}
	distrusted := make(map[replicaKey]*Distrusted)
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
			overdue := lags[key].targets[0].report
			r := &Distrusted{stale: needed, hasKilledItems: latest.Log != nil && latest.Log.MayHaveKilledItems(overdue.Log.Report)}
			for _, other := range supply[needed.Publisher] {
				// Two replicas can each miss removals that the other has. Each then counts as current for the other.
				isCurrent := !lags[replicaKey{other.backend, needed.Publisher}].stale ||
					other.backend != h.Backend && holdings.MayMissRemovals(latest, other.CoveredPublisher)
				// A replica that is being released may be deleted already, so the absence of a record there does not show a removal.
				if isCurrent && !other.incomplete && !other.Releasing {
					r.current = append(r.current, other)
				}
			}
			if !r.IsNeededWithout(nil) {
				distrusted[key] = r
			}
		}
	}
	return distrusted
}
