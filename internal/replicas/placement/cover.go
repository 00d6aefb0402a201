package placement

import (
	"maps"
	"slices"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// Covers reports whether the members that respond to a lookup have all live items of a publisher that an absent member has. If that is
// true for each of its publishers, the frontend may answer "not found" without it.
func Covers(responding []segment.Report, absent segment.Report) bool {
	return Replicas(responding, absent, 1) == 1
}

// Replicas returns the number of replicas that other members promise of a member's live items, up to a limit.
func Replicas(others []segment.Report, member segment.Report, limit int) int {
	if member.IsUnnamed {
		return 0
	}
	for id, holding := range member.Segments {
		if needs := stillNeeded(others, id, holding.Needs); needs > 0 {
			last := segment.Name{Segment: id, N: needs}
			limit = min(limit, countFunc(others, func(r segment.Report) bool { return r.Promises(last) }))
		}
	}
	return limit
}

// stillNeeded lowers the length that a member needs of a segment, if other members know of removals or an expiry that it has missed.
func stillNeeded(others []segment.Report, id segment.ID, needs uint32) uint32 {
	for _, r := range others {
		if id.Born <= r.Forgotten {
			return 0
		}
		if known := r.Segments[id]; r.Role != segment.Holder && known.Applied >= needs {
			needs = min(needs, known.Live)
		}
	}
	return needs
}

// Logged returns the report of a member that has all live items of an owner's log.
func Logged(owner segment.Report) segment.Report {
	all := segment.Report{Forgotten: owner.Forgotten, Segments: make(map[segment.ID]segment.Holding, len(owner.Segments))}
	for id, h := range owner.Segments {
		all.Segments[id] = segment.Holding{Applied: h.Applied, Have: h.Live, Needs: h.Live}
	}
	return all
}

// Redundancy returns the number of replicas that the responding members have of all of a publisher's items, up to a limit. It includes
// the items that only a log or an absent member knows. An owner that keeps up with an open segment has it, whatever the age of its report.
func Redundancy(responding, absent []segment.Report, limit int) int {
	all := slices.Concat(responding, absent)
	needed := make(segment.Lengths)
	for _, r := range all {
		if r.IsUnnamed {
			limit = min(limit, 1) // nothing is known about the replicas of its items
		}
		for id, h := range r.Segments {
			needed[id] = max(needed[id], h.Needs, h.Live)
		}
	}
	for id, needs := range needed {
		if needs = stillNeeded(all, id, needs); needs == 0 {
			continue
		}
		isOpen := slices.ContainsFunc(responding, func(r segment.Report) bool { return r.Open == id })
		isReplica := func(r segment.Report) bool { return r.Segments[id].Have >= needs || isOpen && keepsUp(r, id) }
		limit = min(limit, countFunc(responding, isReplica))
	}
	return limit
}

func countFunc(reports []segment.Report, match func(segment.Report) bool) (n int) {
	for _, r := range reports {
		n += count(match(r))
	}
	return n
}

// CaughtUp returns the report that an owner will soon have, if it keeps up with the segment that a reader is writing.
func CaughtUp(owner, reader segment.Report) segment.Report {
	if !keepsUp(owner, reader.Open) {
		return owner
	}
	h := owner.Segments[reader.Open]
	h.Have = max(h.Have, reader.Segments[reader.Open].Have)
	owner.Segments = maps.Clone(owner.Segments)
	owner.Segments[reader.Open] = h
	return owner
}

// Without returns a report that does not list the items beyond some lengths. It leaves the other segments as they are.
func Without(r segment.Report, beyond segment.Lengths) segment.Report {
	if len(beyond) == 0 {
		return r
	}
	r.Segments = maps.Clone(r.Segments)
	for id, n := range beyond {
		if h, ok := r.Segments[id]; ok {
			h.Live, h.Needs = min(h.Live, n), min(h.Needs, n)
			r.Segments[id] = h
		}
	}
	return r
}

// WithoutLostItems returns reports that list only the items that one of their members has.
func WithoutLostItems(reports []segment.Report) []segment.Report {
	var available segment.Lengths // only of the segments that have lost items
	for _, r := range reports {
		for id, h := range r.Segments {
			if h.Have >= h.Live {
				continue
			}
			var have uint32
			for _, other := range reports {
				have = max(have, other.Segments[id].Have)
			}
			if have < h.Live {
				if available == nil {
					available = make(segment.Lengths)
				}
				available[id] = have
			}
		}
	}
	result := make([]segment.Report, len(reports))
	for i, r := range reports {
		result[i] = Without(r, available)
	}
	return result
}
