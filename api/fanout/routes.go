package fanout

import (
	"slices"
	"time"
)

// routesFor is how long lookups share a choice of backends to leave out. Choosing reads the circuit breakers of all backends.
const routesFor = 100 * time.Millisecond

// routes says which backends lookups leave out. It is immutable. At most one of its lists is not empty.
type routes struct {
	stale    []string  // see stale.go
	reserves []reserve // see reserve.go
	local    *link     // see local.go
	until    time.Time
}

// currentRoutes returns the routes for a frontend in the given zone.
func (c *coverage) currentRoutes(all []*link, zone string) *routes {
	if len(c.stale) == 0 && c.reserves.Load() == nil {
		return &noRoutes
	}
	now := time.Now()
	r := c.routes.Load()
	if r == nil || !now.Before(r.until) {
		r = &routes{stale: c.dispensableStale(all, now), reserves: c.preferredReserves(all, zone, now), until: now.Add(routesFor)}
		r.local = c.sufficientLocal(all, r.reserves, r.until)
		c.routes.Store(r)
	}
	return r
}

// noRoutes leaves out no backend.
var noRoutes routes

// avoid records that a backend has failed or has been slower than the reserve.
func (c *coverage) avoid(l *link) {
	l.lastSlow.Store(new(time.Now()))
	c.routes.Store(nil)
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

// reserveLast orders backends so that those of the reserve come last, and returns the number of the others. If there are no
// others, the reserve must be queried, so it returns the number of all backends. It does not modify the list.
func reserveLast(links []*link, r reserve) (ordered []*link, first int) {
	if len(r) == 0 || len(links) < 2 {
		return links, len(links)
	}
	ordered = make([]*link, len(links))
	last := len(links)
	for _, l := range links {
		if slices.Contains(r, l.Name) {
			last--
			ordered[last] = l
		} else {
			ordered[first] = l
			first++
		}
	}
	if first == 0 {
		return links, len(links)
	}
	return ordered, first
}
