package holdings

import (
	"slices"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// compareLogs is Compare for a pool that has segments.
func compareLogs(others []Replica, needed Replica, scope Scope, wanted int) Result {
	if needed.Unsure {
		return Result{Cause: Unknown}
	}
	required := needed.Log.Report
	reports := make([]segment.Report, 0, len(others))
	successors := 0
	for i := range others {
		r := &others[i]
		if r.Log == nil || r.Unavailable || r.Damaged || r.Leaving {
			continue
		}
		if slices.Contains(r.Log.Replaces, needed.End.Indexer) {
			required = placement.Without(placement.Logged(r.Log.Report), r.Log.Superseded)
		}
		if r.isIngesting() {
			successors++
		}
		if r.Tolerance > 0 {
			reports = append(reports, placement.CaughtUp(r.Log.Report, needed.Log.Report))
		} else {
			reports = append(reports, r.Log.Report)
		}
	}
	replicas := placement.Replicas(reports, required, wanted)
	isIncomplete := replicas < wanted
	if scope == ConfirmedContent && needed.isIngesting() {
		replicas = min(replicas, successors)
	}
	if replicas >= wanted {
		return Result{Replicas: replicas}
	}
	result := explainLogs(others, required, isIncomplete)
	result.Replicas = replicas
	return result
}

// isIngesting reports whether the indexer gets the items of new advertisements.
func (r *Replica) isIngesting() bool { return r.Log.Role == segment.Owner && !r.Frozen }

// explainLogs returns the cause for which the other indexers do not replace a member. isIncomplete is true if they miss items.
func explainLogs(others []Replica, required segment.Report, isIncomplete bool) Result {
	result := Result{Cause: TooFew}
	for i := range others {
		switch r := &others[i]; {
		case r.Log == nil || r.Leaving:
		case r.Unavailable:
			return Result{Cause: Unavailable, Indexer: r.End.Indexer}
		case r.Damaged:
			return Result{Cause: Damaged, Indexer: r.End.Indexer}
		case isIncomplete && r.isIngesting() && !placement.Covers([]segment.Report{r.Log.Report}, required):
			result = Result{Cause: Behind, Indexer: r.End.Indexer}
			for id, holding := range required.Segments {
				result.Has += uint64(min(r.Log.Segments[id].Items, holding.Items))
				result.Of += uint64(holding.Items)
			}
		}
	}
	return result
}
