package pool

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// lookupTime is an upper bound on the duration of a frontend's lookup.
const lookupTime = 6 * time.Second

// dropUnsafeReleases returns the given steps without the Release steps that are not safe yet. The caller holds mu.
//
// A release must have been in every plan for lookupTime. Otherwise one lookup could miss the content everywhere: at the
// other indexers before they have it, and at the releasing indexer after the deletion.
//
// A release also waits while an owner may be on another branch of the chain. The releasing indexer may then have the
// only copy of an abandoned branch, and not have detected that yet.
func (p *Pool) dropUnsafeReleases(steps []plan.Step, now time.Time) []plan.Step {
	since := make(map[plan.Step]time.Time)
	steps = slices.DeleteFunc(slices.Clone(steps), func(s plan.Step) bool {
		if s.Kind != plan.Release || s.Why == plan.ReasonStale {
			return false
		}
		first, planned := p.releases[s]
		if !planned {
			first = now
		}
		since[s] = first
		return now.Sub(first) < lookupTime || p.mayBeForked(s)
	})
	p.releases = since
	return steps
}
