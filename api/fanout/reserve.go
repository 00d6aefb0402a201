package fanout

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/multiformats/go-multihash"
	"github.com/sony/gobreaker/v2"

	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// In a replicated pool, a lookup need not query every backend. It leaves out a reserve: a set of backends whose simultaneous
// failure would not make the answer incomplete (see coverage.go). Replicas thereby add lookup capacity, and a frontend can stay
// within its zone or its process. The lookup queries the reserve after all if another backend fails or is slow.
//
// Leaving out a reserve uses up the failures that the pool tolerates. There are therefore no reserves in these cases:
//
//   - A backend is unresponsive, stale or damaged, or is about to delete content.
//   - A backend has recently restarted or left. It may have lost content that the pool has confirmed, and that the reports of the
//     remaining replicas do not list yet.
//   - A backend hides a publisher as dead, although another can reach it.
//   - The backends' policies or denylists differ. Each backend must then be able to deny a key.

const (
	// A lookup queries its reserve when it has waited for hedgeFactor times the median latency, and at least for minHedgeDelay.
	// The factor keeps an overloaded pool from getting even more requests.
	hedgeFactor   = 4
	minHedgeDelay = 20 * time.Millisecond
	// avoidFor is how long lookups prefer to keep a backend in reserve after it has failed or has been slow.
	avoidFor = time.Second
)

// reserve is a sorted list of backends that a lookup can do without. It must not be modified.
type reserve []string

// findReserves returns the reserves among which lookups can choose.
//
// With N replicas, a reserve consists of up to N-1 consecutive failure domains. If lookups need some backend of a zone, each of
// the zone's other backends is a reserve by itself.
func (c *coverage) findReserves(all []*link, now time.Time) (reserves []reserve) {
	if now.Sub(c.disturbed) < holdings.ReportedAfter || !c.isUniform(all) {
		return nil
	}
	add := func(r reserve) {
		if !slices.ContainsFunc(reserves, func(other reserve) bool { return slices.Equal(r, other) }) {
			reserves = append(reserves, r)
		}
	}
	suffices := func(r reserve) bool { return len(r) < len(c.reports) && c.completeWithout(r, now) }
	domains := c.domains()
	for i, members := range domains {
		if !suffices(members) {
			for _, name := range members {
				if len(members) > 1 && suffices(reserve{name}) {
					add(reserve{name})
				}
			}
			continue
		}
		r := members
		for next := 1; next < min(c.reports[0].Coverage.Replicas-1, len(domains)); next++ {
			if larger := sortedUnion(r, domains[(i+next)%len(domains)]); suffices(larger) {
				r = larger
			}
		}
		add(r)
	}
	return reserves
}

// isUniform reports whether all backends are sound replicas that have answered the last poll, and apply the same rules.
func (c *coverage) isUniform(all []*link) bool {
	for _, l := range all {
		if _, reported := c.replicated[l.Name]; !reported && !c.moved[l.Name] {
			return false
		}
	}
	for _, h := range c.reports {
		sound := !h.silent && !h.expired && !h.Rough && !h.Coverage.Damaged && !h.Coverage.Incomplete
		if !sound || h.Coverage.Releasing || h.Coverage.Rules == "" {
			return false
		}
	}
	hidesLive := slices.ContainsFunc(c.shards[:], func(shard *contents) bool { return shard != nil && shard.hidesLive })
	return len(c.stale) == 0 && !hidesLive && !c.rulesDiffer()
}

// rulesDiffer reports whether two replicated backends have reported different policies or denylists.
func (c *coverage) rulesDiffer() bool {
	first := ""
	for _, h := range c.reports {
		if h.Coverage.Rules == "" || h.Coverage.Replicas < 2 {
			continue
		}
		if first != "" && h.Coverage.Rules != first {
			return true
		}
		first = h.Coverage.Rules
	}
	return false
}

// domains returns the backends of each failure domain. All frontends that use the same names get the same order.
func (c *coverage) domains() (domains []reserve) {
	index := make(map[holdings.Domain]int)
	for _, h := range c.reports {
		i, seen := index[h.domain()]
		if !seen {
			i = len(domains)
			index[h.domain()] = i
			domains = append(domains, nil)
		}
		domains[i] = append(domains[i], h.Backend)
	}
	return domains
}

// preferredReserves returns the reserves that lookups should currently use. Those that include every slow backend come first,
// among them those that leave out nothing of the frontend's zone, and then those that do not leave out the local backend.
func (c *coverage) preferredReserves(all []*link, zone string, now time.Time) []reserve {
	reserves := c.reserves.Load()
	if reserves == nil {
		return nil
	}
	var slow, inZone, inProcess []string
	for _, l := range all {
		if c.moved[l.Name] {
			continue
		}
		if l.breaker.State() != gobreaker.StateClosed {
			return nil
		}
		if at := l.lastSlow.Load(); at != nil && now.Sub(*at) < avoidFor {
			slow = append(slow, l.Name)
		}
		if l.isLocal() {
			inProcess = append(inProcess, l.Name)
		}
	}
	for _, h := range c.reports {
		if zone != "" && h.Coverage.Zone == zone {
			inZone = append(inZone, h.Backend)
		}
	}
	fast := prefer(*reserves, func(r reserve) bool { return r.includes(slow) })
	near := prefer(fast, func(r reserve) bool { return r.excludes(inZone) })
	return prefer(near, func(r reserve) bool { return r.excludes(inProcess) })
}

// prefer returns the reserves that meet a condition, or all of them if none does.
func prefer(reserves []reserve, meets func(reserve) bool) []reserve {
	preferred := slices.DeleteFunc(slices.Clone(reserves), func(r reserve) bool { return !meets(r) })
	if len(preferred) == 0 {
		return reserves
	}
	return preferred
}

func (r reserve) includes(names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(r, name) })
}

func (r reserve) excludes(names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return slices.Contains(r, name) })
}

// reserveFor chooses the reserve for a key, or returns nil if there is none. The same key goes to the same backends, so that
// successive answers agree, and each replica caches only its share of the index.
func (r *routes) reserveFor(mh multihash.Multihash) reserve {
	if len(r.reserves) == 0 || len(mh) < 2 {
		return nil
	}
	return r.reserves[int(binary.BigEndian.Uint16(mh[len(mh)-2:]))%len(r.reserves)]
}

// completeWithoutReserve reports whether the named backends all belong to one reserve that lookups can still do without. Unlike
// completeWithout, it never has to compare the contents of a new combination of backends.
func (c *coverage) completeWithoutReserve(names []string, now time.Time) bool {
	reserves := c.reserves.Load()
	return reserves != nil && slices.ContainsFunc(*reserves, func(r reserve) bool {
		return r.includes(names) && c.completeWithout(r, now)
	})
}

// hedgeDelay returns how long a lookup waits before it also queries its reserve.
func (f *Finder) hedgeDelay() time.Duration {
	return max(hedgeFactor*time.Duration(f.pace.Load()), minHedgeDelay)
}

// sortedUnion returns a new sorted list of the names in the given lists, without duplicates.
func sortedUnion(lists ...[]string) []string {
	names := slices.Concat(lists...)
	slices.Sort(names)
	return slices.Compact(names)
}
