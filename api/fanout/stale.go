package fanout

import (
	"slices"
	"time"

	"github.com/sony/gobreaker/v2"
)

// A backend that cannot write still answers lookups, but is stale: it misses removals and updates. Lookups treat it as if it
// had crashed, provided that the other backends have its content. Otherwise stale results are better than none.

// dispensableStale returns the names of the stale backends if lookups are complete without them, and otherwise nil.
func (c *coverage) dispensableStale(all []*link) []string {
	if len(c.unwritable) == 0 {
		return nil
	}
	absent := slices.Concat(c.unwritable, c.silent)
	for _, l := range all {
		if l.breaker.State() != gobreaker.StateClosed {
			absent = append(absent, l.Name)
		}
	}
	slices.Sort(absent)
	absent = slices.Compact(absent)
	if len(absent) >= len(all) || !c.completeWithout(absent, time.Now()) {
		return nil
	}
	return c.unwritable
}

// without removes the named backends from a list, and also returns the names that it has removed. It does not modify the list.
func without(links []*link, names []string) (kept []*link, removed []string) {
	if len(names) == 0 {
		return links, nil
	}
	for _, l := range links {
		if slices.Contains(names, l.Name) {
			removed = append(removed, l.Name)
		} else {
			kept = append(kept, l)
		}
	}
	return kept, removed
}
