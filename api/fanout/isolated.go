package fanout

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// isolatedAfter is how long a backend may be unresponsive before Isolated counts it as unreachable. A working one answers a poll in less.
const isolatedAfter = holdings.PollEvery + holdings.PollWithin + time.Second

// Isolated reports whether no backend responds other than the named one, and that one may lack part of the pool's content. Signpost's own
// components use Isolated.
func (f *Finder) Isolated(local string) bool {
	var unresponsive []string
	var lastResponses []time.Time
	for _, l := range f.links.Load().all {
		if l.Name == local {
			continue
		}
		if l.heardWithin(isolatedAfter) {
			return false
		}
		unresponsive = append(unresponsive, l.Name)
		if at := l.lastResponse.Load(); at != nil {
			lastResponses = append(lastResponses, *at)
		}
	}
	slices.Sort(unresponsive)
	c := f.coverage.Load()
	if !c.completeWithout(unresponsive, time.Now()) {
		return true
	}
	// If enough backends have vanished together, they may be running, and have all replicas of a new publisher.
	replicas := c.replicated[local].replicas
	if replicas == 0 || len(lastResponses) < replicas {
		return false
	}
	slices.SortFunc(lastResponses, func(a, b time.Time) int { return b.Compare(a) })
	return lastResponses[0].Sub(lastResponses[replicas-1]) <= isolatedAfter
}
