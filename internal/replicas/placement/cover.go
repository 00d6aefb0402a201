package placement

import (
	"slices"

	"github.com/signpost-index/signpost/internal/content/segment"
)

// Covers reports whether the members that respond to a lookup have all live items of a publisher that an absent member has. If that is
// true for each of its publishers, the frontend may answer "not found" without it.
func Covers(responding []segment.Report, absent segment.Report) bool {
	for id, holding := range absent.Segments {
		needs := holding.Needs
		for _, r := range responding {
			known := r.Segments[id]
			if id.Born <= r.Forgotten {
				needs = 0
			} else if r.Role != segment.Holder && known.Applied >= needs {
				needs = min(needs, known.Live) // the absent member has missed the removal of the others
			}
		}
		if needs > 0 && !slices.ContainsFunc(responding, func(r segment.Report) bool { return r.Segments[id].Have >= needs }) {
			return false
		}
	}
	return true
}
