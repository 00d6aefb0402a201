package judge

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// Coverage is the part of [Publisher] that determines whether the indexers have processed the whole chain. It ignores the
// outcomes of the advertisements, so it is the right check before an indexer leaves the pool.
func Coverage(readings []Reading, numUnreported int) Judgement {
	takers := indexersWhere(readings, func(r *Reading) bool { return r.isTaker() && !r.Silent })
	readers := indexersWhere(readings, (*Reading).isReader)
	p := progressOf(readings)

	j := Judgement{Missing: p.missing, Cause: fetchError(readings, readers)}
	switch {
	case p.isEmpty:
		j.State, j.At = stateWithoutAds(readings, takers, numUnreported)
	case p.needsSilent:
		j.State, j.At = Silent, indexersWhere(readings, (*Reading).isSilent)
	case p.replicas > 0 && !p.isUnfinished && len(takers) > 0:
		j.State, j.Whole = Indexed, p.replicas
		if j.Cause != "" {
			j.State, j.At = Unreached, takers
		}
		if j.Cause != "" && slices.ContainsFunc(readings, func(r Reading) bool { return r.Awaited && r.isReader() }) {
			j.Missing = 1 // the state stays Unreached, because announces are unsigned and the advertisement may not exist
		}
	case p.replicas > 0 && !p.isUnfinished:
		j.State, j.At, j.Whole = Stopped, indexersWhere(readings, (*Reading).isOwner), p.replicas
	case len(takers) == 0 && slices.ContainsFunc(readings, func(r Reading) bool { return r.isTaker() }):
		j.State, j.At = Silent, indexersWhere(readings, (*Reading).isSilent)
	case numUnreported > 0 && (len(takers) == 0 || !p.isUnfinished):
		j.State = Unknown // an indexer that has not reported may have the missing content
	case len(takers) == 0:
		j.State, j.At = Waiting, indexersWhere(readings, (*Reading).isOwner)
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

// progress summarizes what the indexers have of a chain.
type progress struct {
	isEmpty      bool // no indexer has any advertisement
	needsSilent  bool // only unresponsive indexers have some of the content
	isUnfinished bool // some known advertisements have yet to be read or stored
	missing      int  // the number of those, or 0 if it is unknown
	replicas     int  // how often the responsive indexers have all stored content
}

// progressOf evaluates the logs, unless only indexers without one can tell how far the chain has been ingested.
func progressOf(readings []Reading) progress {
	hasTaker := slices.ContainsFunc(readings, func(r Reading) bool { return r.isTaker() })
	if slices.ContainsFunc(readings, func(r Reading) bool { return r.Log != nil && (r.isTaker() || !hasTaker) }) {
		return progressOfLogs(readings)
	}
	return progressOfCheckpoints(readings)
}

// progressOfLogs takes from the most advanced log what is left to read, and from the reports who has the items.
func progressOfLogs(readings []Reading) progress {
	var responding, absent []segment.Report
	isPredecessorSilent := false
	for i := range readings {
		r := &readings[i]
		continues := func(other Reading) bool { return other.Continued != "" && other.Continued == r.Indexer }
		replaces := func(other Reading) bool { return other.Log != nil && slices.Contains(other.Log.Replaces, r.Indexer) }
		switch {
		case r.Log == nil:
			// After a handoff, no log has the advertisements that the previous owner has stored.
			isPredecessorSilent = isPredecessorSilent || r.Silent && slices.ContainsFunc(readings, continues)
		case !r.Silent:
			responding = append(responding, placement.Without(r.Log.Report, r.Log.Superseded))
		case !slices.ContainsFunc(readings, replaces):
			absent = append(absent, r.Log.Report)
		}
	}
	all, newest := slices.Concat(responding, absent), mostAdvanced(readings)
	replicas := placement.Redundancy(responding, absent, len(responding))
	return progress{
		isEmpty:      newest.Mark == "" && !slices.ContainsFunc(all, segment.Report.HasItems),
		needsSilent:  isPredecessorSilent || replicas == 0 && len(absent) > 0 && placement.Redundancy(all, nil, 1) > 0,
		isUnfinished: newest.isUnfinished(),
		missing:      newest.numMissing(),
		replicas:     replicas,
	}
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

// progressOfCheckpoints is for owners that report no log, like storetheindex. Each of them reads the chain independently, and is a replica
// together with the indexers from which it has taken the chain over.
func progressOfCheckpoints(readings []Reading) progress {
	byID := make(map[peer.ID]*Reading, len(readings))
	for i := range readings {
		byID[readings[i].Indexer] = &readings[i]
	}
	p := progress{isEmpty: !slices.ContainsFunc(readings, func(r Reading) bool { return r.Mark != "" })}
	for i := range readings {
		r := &readings[i]
		if r.Log != nil || !r.isOwner() {
			continue
		}
		hasStart, responds := tracePredecessors(r, byID)
		switch {
		case r.isUnfinished():
			p.isUnfinished = true
			if n := r.numMissing(); !r.Silent && (p.missing == 0 || n < p.missing) {
				p.missing = n
			}
		case r.Mark == "" || !hasStart:
		case responds:
			p.replicas++
		default:
			p.needsSilent = true
		}
	}
	if p.replicas > 0 {
		return progress{replicas: p.replicas}
	}
	return p
}

// tracePredecessors follows the handoffs that have led to an owner. hasStart is true if all of those indexers have reported, and responds
// is true if they and the owner are responsive.
func tracePredecessors(r *Reading, byID map[peer.ID]*Reading) (hasStart, responds bool) {
	responds = true
	for range len(byID) { // a chain can return to an earlier owner, so the handoffs can form a cycle
		responds = responds && !r.Silent
		if r.Continued == "" {
			break
		}
		if r = byID[r.Continued]; r == nil {
			return false, false
		}
	}
	return true, responds
}

// stateWithoutAds returns the state of a publisher when no indexer has any of its advertisements. It also returns the
// indexers that are responsible for that state, for Judgement.At.
func stateWithoutAds(readings []Reading, takers []peer.ID, numUnreported int) (State, []peer.ID) {
	switch {
	case slices.ContainsFunc(readings, func(r Reading) bool { return r.progressUnknown() && !r.Silent }):
		return Unknown, nil
	case len(takers) > 0 && !slices.ContainsFunc(readings, func(r Reading) bool { return r.numMissing() > 0 || r.Gaps > 0 }):
		return Unfetched, takers
	case len(takers) > 0:
		return Indexing, takers
	case numUnreported > 0:
		return Unknown, nil
	case slices.ContainsFunc(readings, func(r Reading) bool { return r.Silent }):
		return Silent, indexersWhere(readings, (*Reading).isSilent)
	}
	return Waiting, indexersWhere(readings, (*Reading).isOwner)
}

// fetchError returns a fetch error if all of the given indexers report one, and "" otherwise.
func fetchError(readings []Reading, who []peer.ID) (cause string) {
	for i := range readings {
		if r := &readings[i]; slices.Contains(who, r.Indexer) {
			if r.LastError == "" {
				return ""
			}
			cause = r.LastError
		}
	}
	return cause
}

func indexersWhere(readings []Reading, matches func(*Reading) bool) (ids []peer.ID) {
	for i := range readings {
		if matches(&readings[i]) {
			ids = append(ids, readings[i].Indexer)
		}
	}
	return ids
}

func (r *Reading) isSilent() bool { return r.Silent }
func (r *Reading) isOwner() bool  { return r.Role == admin.RoleOwner }

// isTaker reports whether the indexer gets the content of new advertisements while it runs.
func (r *Reading) isTaker() bool { return r.isOwner() && !r.Frozen }

// isReader reports whether the indexer is fetching the chain from the publisher.
func (r *Reading) isReader() bool {
	return r.isTaker() && !r.Silent && (r.Log == nil || r.Log.Duty != placement.Follow)
}

// hasUnappliedAds reports whether the indexer knows of advertisements that it has not applied.
func (r *Reading) hasUnappliedAds() bool {
	return r.Pending > 0 || r.Gaps > 0 || r.Unsure && !r.progressUnknown()
}

// isUnfinished reports whether the indexer has yet to read a part of the chain, or to store some of its content.
func (r *Reading) isUnfinished() bool {
	return r.hasUnappliedAds() || r.LeftOut > 0 || r.Obstacles.Walking
}

// numMissing returns the number of known advertisements whose content the indexer has yet to store, or 0 if that is unknown.
func (r *Reading) numMissing() int {
	if r.Plain && r.LeftOut > 0 {
		return 0
	}
	return max(r.Pending+r.LeftOut, r.Pending, 0) // the numbers are untrusted, and the sum can overflow
}

// progressUnknown reports whether the indexer has not reported its progress.
func (r *Reading) progressUnknown() bool { return r.Plain && r.Unsure && r.Mark == "" }
