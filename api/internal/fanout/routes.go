package fanout

import (
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker"
)

// routesFor is how long lookups share a choice of backends to leave out. Choosing reads the circuit breakers of all backends.
const routesFor = 100 * time.Millisecond

// avoidFor is how long lookups prefer to keep a backend in reserve after it has failed or has been slow.
const avoidFor = time.Second

// routes says which backends lookups leave out. It is immutable. It never has both stale backends and reserves.
type routes struct {
	stale    []string          // backends that may return removed content
	reserves []tracker.Reserve // each lookup leaves out one of these
	verified []tracker.Reserve // the reserves that lookups can do without until the routes expire, unless a backend restarts
	local    *link             // the backend in this process, if lookups need no other
	until    time.Time
}

// reserveFor chooses the reserve for a key, or returns nil if there is none. The same key goes to the same backends, so that
// successive answers agree, and each replica caches only its share of the index.
func (r *routes) reserveFor(mh multihash.Multihash) tracker.Reserve {
	if len(r.reserves) == 0 || len(mh) < 2 {
		return nil
	}
	return r.reserves[int(binary.BigEndian.Uint16(mh[len(mh)-2:]))%len(r.reserves)]
}

// router chooses routes from what the backends store, and from how they currently respond. It is safe for concurrent use.
type router struct {
	*tracker.Coverage
	links []*link // the backends that Coverage describes
	zone  string  // see Config.Zone

	reserves atomic.Pointer[[]tracker.Reserve] // nil if there are none, or if they are not computed yet
	routes   atomic.Pointer[routes]            // caches the result of currentRoutes

	// evaluateLocal sets these fields.
	readsDirectly atomic.Bool                     // the backend in this process knows the pool's policy
	remote        atomic.Pointer[tracker.Reserve] // all other backends, if the one in this process has a replica of everything
}

// evaluateLocal determines how far lookups can rely on the backend in this process, if there is one.
func (rt *router) evaluateLocal(members []*tracker.Member, now time.Time) {
	i := slices.IndexFunc(rt.links, (*link).isLocal)
	if i < 0 {
		return
	}
	name := rt.links[i].Name
	rt.readsDirectly.Store(rt.IsSettled(name, now))
	if others := rt.ReplacedBy(name, members, now); others != nil {
		rt.remote.Store(&others)
	}
	rt.routes.Store(nil)
}

// currentRoutes returns the routes that lookups should use now.
func (rt *router) currentRoutes() *routes {
	if len(rt.Stale()) == 0 && rt.reserves.Load() == nil && rt.remote.Load() == nil {
		return &noRoutes
	}
	now := time.Now()
	r := rt.routes.Load()
	if r == nil || !now.Before(r.until) {
		r = &routes{stale: rt.dispensableStale(now), reserves: rt.preferredReserves(now), until: now.Add(routesFor)}
		for _, reserve := range r.reserves {
			if rt.CompleteWithout(reserve, r.until) {
				r.verified = append(r.verified, reserve)
			}
		}
		r.local = rt.sufficientLocal(r.reserves, r.until)
		rt.routes.Store(r)
	}
	return r
}

// noRoutes leaves out no backend.
var noRoutes routes

// avoid records that a backend has failed or has been slower than the reserve.
func (rt *router) avoid(l *link) {
	now := time.Now()
	if last := l.lastSlow.Swap(&now); last == nil || now.Sub(*last) >= avoidFor {
		rt.routes.Store(nil)
	}
}

// dispensableStale returns the names of as many stale backends as lookups can do without.
func (rt *router) dispensableStale(now time.Time) []string {
	if len(rt.Stale()) == 0 {
		return nil
	}
	var failing []string
	for _, l := range rt.links {
		if l.tripped.Load() {
			failing = append(failing, l.Name)
		}
	}
	return rt.DispensableStale(failing, len(rt.links), now)
}

// preferredReserves returns the reserves that lookups should currently use. Those that include every slow backend come first,
// among them those that leave out nothing of the frontend's zone, and then those that do not leave out the local backend.
func (rt *router) preferredReserves(now time.Time) []tracker.Reserve {
	reserves := rt.reserves.Load()
	if reserves == nil {
		return nil
	}
	var slow, inProcess []string
	for _, l := range rt.links {
		if rt.HasMoved(l.Name) {
			continue
		}
		if l.tripped.Load() {
			return nil
		}
		if at := l.lastSlow.Load(); at != nil && now.Sub(*at) < avoidFor {
			slow = append(slow, l.Name)
		}
		if l.isLocal() {
			inProcess = append(inProcess, l.Name)
		}
	}
	inZone := rt.InZone(rt.zone)
	fast := prefer(*reserves, func(r tracker.Reserve) bool { return r.Includes(slow) })
	near := prefer(fast, func(r tracker.Reserve) bool { return r.Excludes(inZone) })
	return prefer(near, func(r tracker.Reserve) bool { return r.Excludes(inProcess) })
}

// prefer returns the reserves that meet a condition, or all of them if none does.
func prefer(reserves []tracker.Reserve, meets func(tracker.Reserve) bool) []tracker.Reserve {
	preferred := slices.DeleteFunc(slices.Clone(reserves), func(r tracker.Reserve) bool { return !meets(r) })
	if len(preferred) == 0 {
		return reserves
	}
	return preferred
}

// sufficientLocal returns the backend in this process if lookups need no other until the given time, and otherwise nil.
func (rt *router) sufficientLocal(preferred []tracker.Reserve, until time.Time) *link {
	i := slices.IndexFunc(rt.links, (*link).isLocal)
	if i < 0 {
		return nil
	}
	if others := rt.remote.Load(); others != nil && len(preferred) == 0 && !slices.ContainsFunc(rt.links, (*link).awaitsProbe) {
		preferred = []tracker.Reserve{*others}
	}
	for _, r := range preferred {
		if len(r) == len(rt.links)-1 && !slices.Contains(r, rt.links[i].Name) && rt.CompleteWithout(r, until) {
			return rt.links[i]
		}
	}
	return nil
}

// completeWithoutReserve reports whether the named backends all belong to one reserve that lookups can still do without. Unlike
// CompleteWithout, it never has to compare the contents of a new combination of backends.
func (rt *router) completeWithoutReserve(names []string, now time.Time) bool {
	if current := rt.routes.Load(); current != nil && now.Before(current.until) && !rt.HasRestarts() {
		if slices.ContainsFunc(current.verified, func(r tracker.Reserve) bool { return r.Includes(names) }) {
			return true
		}
	}
	reserves := rt.reserves.Load()
	return reserves != nil && slices.ContainsFunc(*reserves, func(r tracker.Reserve) bool {
		return r.Includes(names) && rt.CompleteWithout(r, now)
	})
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
func reserveLast(links []*link, r tracker.Reserve) (ordered []*link, first int) {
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
