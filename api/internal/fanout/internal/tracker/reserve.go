package tracker

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/placement"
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

// Reserve is a sorted list of backends that a lookup can do without. It must not be modified.
type Reserve []string

// FindReserves returns the reserves among which lookups can choose.
//
// With N replicas, a reserve consists of up to N-1 consecutive failure domains. If lookups need some backend of a zone, each of
// the zone's other backends is a reserve by itself.
func (c *Coverage) FindReserves(all []*Member, now time.Time) (reserves []Reserve) {
	if now.Sub(c.disturbed) < holdings.ReportedAfter || !c.isUniform(all) {
		return nil
	}
	add := func(r Reserve) {
		if !slices.ContainsFunc(reserves, func(other Reserve) bool { return slices.Equal(r, other) }) {
			reserves = append(reserves, r)
		}
	}
	suffices := func(r Reserve) bool { return len(r) < len(c.reports) && c.CompleteWithout(r, now) }
	domains := c.domains()
	for i, members := range domains {
		if !suffices(members) {
			for _, name := range members {
				if len(members) > 1 && suffices(Reserve{name}) {
					add(Reserve{name})
				}
			}
			continue
		}
		r := members
		for next := 1; next < min(c.reports[0].Coverage.Replicas-1, len(domains)); next++ {
			if larger := SortedUnion(r, domains[(i+next)%len(domains)]); suffices(larger) {
				r = larger
			}
		}
		add(r)
	}
	return reserves
}

// isUniform reports whether all backends are sound replicas that have answered the last poll, and apply the same rules.
func (c *Coverage) isUniform(all []*Member) bool {
	for _, m := range all {
		if _, reported := c.replicated[m.Name]; !reported && !c.moved[m.Name] {
			return false
		}
	}
	if slices.ContainsFunc(c.reports, func(h Holdings) bool { return !h.isSound() }) {
		return false
	}
	return len(c.stale) == 0 && !c.hidesLive() && !c.RulesDiffer()
}

// isSound reports whether lookups can rely on the report instead of querying other replicas.
func (h Holdings) isSound() bool {
	current := !h.silent && !h.expired && !h.Rough
	return current && !h.Coverage.Damaged && !h.Coverage.Incomplete && !h.Coverage.Releasing && h.Coverage.Rules != ""
}

// hidesLive reports whether a backend hides a publisher as dead, although another can reach it.
func (c *Coverage) hidesLive() bool {
	return slices.ContainsFunc(c.shards[:], func(shard *contents) bool { return shard != nil && shard.hidesLive })
}

// IsSettled reports whether the named backend is a sound replica that has not been away recently, and applies the same rules as the others.
func (c *Coverage) IsSettled(name string, now time.Time) bool {
	return !c.RulesDiffer() && slices.ContainsFunc(c.reports, func(h Holdings) bool {
		return h.Backend == name && h.isSound() && h.Coverage.Replicas > 1 && now.Sub(h.lastAway) >= holdings.ReportedAfter
	})
}

// ReplacedBy returns all other members if the named one can answer lookups alone, and otherwise nil. That requires a pool with a
// replica on every member. The pool then confirms no content early that this member lacks, so it does not matter whether the others are
// down or have restarted.
func (c *Coverage) ReplacedBy(name string, all []*Member, now time.Time) (others Reserve) {
	if c.replicated[name].replicas < len(all) || now.Sub(c.resized) < holdings.ReportedAfter {
		return nil
	}
	hasUnknownRules := func(h Holdings) bool { return !h.silent && h.Coverage.Rules == "" }
	if !c.IsSettled(name, now) || slices.Contains(c.stale, name) || c.hidesLive() || slices.ContainsFunc(c.reports, hasUnknownRules) {
		return nil
	}
	for _, m := range all {
		if m.Name != name {
			others = append(others, m.Name)
		}
	}
	slices.Sort(others)
	if !c.CompleteWithout(others, now) {
		return nil
	}
	return others
}

// RulesDiffer reports whether two replicated backends have reported different policies or denylists.
func (c *Coverage) RulesDiffer() bool {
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
func (c *Coverage) domains() (domains []Reserve) {
	index := make(map[placement.Domain]int)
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

// Includes reports whether all of the named backends are in the reserve.
func (r Reserve) Includes(names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(r, name) })
}

// Excludes reports whether none of the named backends is in the reserve.
func (r Reserve) Excludes(names []string) bool {
	return !slices.ContainsFunc(names, func(name string) bool { return slices.Contains(r, name) })
}
