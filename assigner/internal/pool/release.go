package pool

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// lookupTime is an upper bound on the duration of a frontend's lookup.
const lookupTime = 6 * time.Second

// dropUnsafeReleases returns steps without the releases that are not safe yet. The caller holds mu.
//
// A release must have been planned continuously for lookupTime. Otherwise a lookup could query the other indexers
// before they have the content and this one after it has deleted it, and find nothing. A release also waits while an
// owner may be on another branch, because the releasing indexer has yet to detect that its content is off-chain.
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
