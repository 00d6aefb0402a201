package judge

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// coverageOfLogs is Coverage for a pool that has segments. The most advanced log says what is left to read, and the reports who has the
// items.
func coverageOfLogs(readings []Reading, numUnreported int) Judgement {
	var responding, absent []segment.Report
	for i := range readings {
		r := &readings[i]
		replaces := func(other Reading) bool { return other.Log != nil && slices.Contains(other.Log.Replaces, r.Indexer) }
		switch {
		case r.Log == nil:
		case !r.Silent:
			responding = append(responding, placement.Without(r.Log.Report, r.Log.Superseded))
		case !slices.ContainsFunc(readings, replaces):
			absent = append(absent, r.Log.Report)
		}
	}
	isOwner := func(r *Reading) bool { return r.Role == admin.RoleOwner }
	isTaker := func(r *Reading) bool { return isOwner(r) && !r.Frozen }
	isSilent := func(r *Reading) bool { return r.Silent }
	takers := indexersWhere(readings, func(r *Reading) bool { return isTaker(r) && !r.Silent })
	readers := indexersWhere(readings, func(r *Reading) bool {
		return isTaker(r) && !r.Silent && r.Log != nil && r.Log.Duty != placement.Follow
	})
	newest := mostAdvanced(readings)
	isUnfinished := newest.Pending > 0 || newest.Gaps > 0 || newest.Obstacles.Walking
	replicas := placement.Redundancy(responding, absent, len(responding))

	j := Judgement{Missing: newest.Pending, Cause: fetchError(readings, readers)}
	switch {
	case newest.Mark == "" && !slices.ContainsFunc(slices.Concat(responding, absent), segment.Report.HasItems):
		j.State, j.At = stateWithoutAds(readings, takers, numUnreported)
	case replicas == 0 && len(absent) > 0 && placement.Redundancy(slices.Concat(responding, absent), nil, 1) > 0:
		j.State, j.At = Silent, indexersWhere(readings, isSilent)
	case replicas > 0 && !isUnfinished && len(takers) > 0:
		j.State, j.Whole = Indexed, replicas
		if j.Cause != "" {
			j.State, j.At = Unreached, takers
		}
		isAwaited := func(r Reading) bool { return r.Awaited && slices.Contains(readers, r.Indexer) }
		if j.Cause != "" && slices.ContainsFunc(readings, isAwaited) {
			j.Missing = 1 // announces are unsigned, so the advertisement may not exist
		}
	case replicas > 0 && !isUnfinished:
		j.State, j.At, j.Whole = Stopped, indexersWhere(readings, isOwner), replicas
	case len(takers) == 0 && slices.ContainsFunc(readings, func(r Reading) bool { return r.Silent && isTaker(&r) }):
		j.State, j.At = Silent, indexersWhere(readings, isSilent)
	case numUnreported > 0 && (len(takers) == 0 || !isUnfinished):
		j.State = Unknown // an indexer that has not reported may have the missing content
	case len(takers) == 0:
		j.State, j.At = Waiting, indexersWhere(readings, isOwner)
	default:
		j.State, j.At = Indexing, takers
	}
	if j.State == Indexing && j.Cause != "" {
		j.State = Failing
	}
	if !slices.Contains([]State{Unreached, Failing, Unfetched}, j.State) {
		j.Cause = ""
	}
	return j
}

// mostAdvanced returns the reading of the owner that knows most about the chain, or any other if there is no owner. An owner that does not
// respond counts only if it has entries that the best other one does not.
func mostAdvanced(readings []Reading) (best *Reading) {
	best = &readings[0]
	for i := range readings {
		r := &readings[i]
		if r.Log == nil || r.Log.Role == segment.Holder {
			continue
		}
		if best.Log == nil || best.Log.Role == segment.Holder {
			best = r
			continue
		}
		ahead, behind := best.Log.Behind(r.Log.Report), r.Log.Behind(best.Log.Report)
		if ahead > behind || ahead == behind && !r.Silent && (best.Silent || r.Log.Duty > best.Log.Duty) {
			best = r
		}
	}
	return best
}
