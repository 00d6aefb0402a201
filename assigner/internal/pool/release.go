package pool

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// lookupTime is longer than a frontend's lookup takes.
const lookupTime = 6 * time.Second

// ripeReleases leaves out of a plan each release that has been in the plans for less than
// lookupTime. A lookup that asked the other indexers before they had the content, and
// asks this one after it has removed it, would find nothing. A release also waits while an owner is on
// another branch: the indexer has yet to learn that it has content which the chain has left. The caller holds mu.
func (p *Pool) ripeReleases(steps []plan.Step, now time.Time) []plan.Step {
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
		return now.Sub(first) < lookupTime || p.apart(s)
	})
	p.releases = since
	return steps
}
