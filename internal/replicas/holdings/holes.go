package holdings

import (
	"cmp"
	"slices"

	"github.com/signpost-index/signpost/api/admin"
)

// This file finds holes: the ranges of a chain that have too few replicas. The number of replicas changes only where ranges start or
// stop. A hole's newest advertisement, its top, is therefore one at which more ranges start than stop. The hole extends back to an
// advertisement at which more ranges stop than start:
//
//	genesis ──A──► M1 ····· M2 ──E──► growing      The hole extends from its top M2 back to M1.
//	genesis ────B────► M3 ────F─────► growing      M3 is not the top of a hole, because one range stops and one starts.

// Hole is a range of a chain that has too few replicas. Its fields identify indexers by their index in the slice that was passed to
// NewChain.
type Hole struct {
	// Top is the hole's newest advertisement.
	Top string
	// Keepers are the indexers that have Top in the worst case. The reports may allow several orders of the advertisements, and which
	// indexers have Top depends on the order. The worst case is an order in which Top has too few replicas.
	Keepers []int
	// Possible are the indexers that may have Top, including the Keepers. Growing are those that may have Top in their open range.
	Possible, Growing []int
}

// doubt says how uncertain it is that a hole really lacks a replica. Lower values mean stronger evidence.
type doubt int

const (
	certain  doubt = iota // a range seems to be missing, and too few indexers can have the hole's top in any order of the advertisements
	likely                // more ranges start than stop at the hole's top, which suggests that a range is missing
	unproven              // no range seems to be missing, but the reports do not prove that the replicas are on different indexers
)

// Holes returns the ranges with fewer than the wanted number of replicas, the newest first. A real hole can make other ranges appear to
// lack replicas too, so Holes returns only the holes with the strongest evidence (see type doubt). Filling all of them may reveal further
// holes. Holes omits the ranges that no member has and that the publisher has lost; see unobtainable.go.
func (c *Chain) Holes(wanted int) []Hole {
	var holes []Hole
	least, surplus := unproven, c.surplus()
	for _, top := range c.newestFirst() {
		h, isShort := c.holeAt(top, wanted)
		if !isShort || c.isUnobtainable(top) {
			continue
		}
		d := unproven
		if surplus[top] > 0 {
			d = likely
			if c.countKeepers(h.Possible) < wanted {
				d = certain
			}
		}
		if d < least {
			holes, least = nil, d
		}
		if d == least {
			holes = append(holes, h)
		}
	}
	return holes
}

// holeAt reports whether the advertisement at an end may have fewer than the wanted number of replicas.
func (c *Chain) holeAt(top end, wanted int) (_ Hole, isShort bool) {
	older := c.olderThan(top)
	at := section{upTo: []end{top}, after: c.older[top]}
	for _, l := range c.links {
		// The start of a range that ends at top is older than top, unless the range is abandoned. An abandoned range only seems to end at
		// top, because foldBranches has made its real end an alias of the fork point.
		if l.to == top && !l.isAbandoned {
			at.after = append(slices.Clip(at.after), l.from)
		}
	}
	c.steps = 0
	keepers, isShort := c.findShortage(at, wanted)
	if !isShort || c.steps >= maxSteps {
		return Hole{}, false
	}
	h, notOlder := Hole{Top: c.ads[top]}, c.notOlderThan(top)
	isInLoan := func(loan interval) bool { return (loan.from == genesis || older[loan.from]) && notOlder[loan.to] }
	for _, l := range c.links {
		if notOlder[l.from] || older[l.to] || slices.ContainsFunc(l.loans, isInLoan) {
			continue
		}
		h.Possible = append(h.Possible, l.part)
		if slices.Contains(keepers, l.keeper) {
			h.Keepers = append(h.Keepers, l.part)
		}
		if l.to == growingEnd {
			h.Growing = append(h.Growing, l.part)
		}
	}
	h.Possible, h.Keepers = slices.Compact(h.Possible), slices.Compact(h.Keepers)
	return h, true
}

// Stops returns the advertisements at which the fill of a hole must stop. A fill works backward from the hole's newest advertisement. It
// must stop where the hole may start, and where content ends that must not be stored again. That is the content of the Parts for which
// isTarget returns true. The result is sorted from newest to oldest.
func (c *Chain) Stops(h Hole, isTarget func(part int) bool) (stops []string) {
	isStop := make([]bool, len(c.ads))
	for e, n := range c.surplus() {
		isStop[e] = n < 0
	}
	for _, l := range c.links {
		if !isTarget(l.part) {
			continue
		}
		isStop[l.to] = true
		for _, loan := range l.loans {
			isStop[loan.from] = true
		}
	}
	notOlder := c.notOlderThan(c.ends[h.Top])
	for _, e := range c.newestFirst() {
		if isStop[e] && !notOlder[e] {
			stops = append(stops, c.ads[e])
		}
	}
	return stops
}

// IsAtOrBefore reports whether the advertisement a is known not to be newer than b. The empty string is the genesis.
func (c *Chain) IsAtOrBefore(a, b string) bool {
	return a == "" || a == b || c.atOrBefore(b)(a)
}

// Covers reports whether the given closed ranges together are known to include all advertisements of the closed range r.
func (c *Chain) Covers(ranges []admin.Range, r admin.Range) bool {
	unused := slices.Clone(ranges)
	// The order is partial, so each end that has been reached can be the one from which another range is known to continue.
	for reached := []string{r.From}; len(reached) > 0; reached = reached[1:] {
		isPassed := c.atOrBefore(reached[0])
		if isPassed(r.To) {
			return true
		}
		var later []admin.Range
		for _, next := range unused {
			if !isPassed(next.From) {
				later = append(later, next)
			} else if !isPassed(next.To) {
				reached = append(reached, next.To)
			}
		}
		unused = later
	}
	return false
}

// atOrBefore returns a function that is like IsAtOrBefore for a fixed b, and searches the graph only once.
func (c *Chain) atOrBefore(b string) func(a string) bool {
	var older map[end]bool
	if newest, known := c.ends[b]; known {
		older = c.olderThan(newest)
	}
	return func(a string) bool {
		e, known := c.ends[a]
		return a == "" || a == b || known && older[e]
	}
}

// Cycle returns an advertisement that precedes itself according to the parts, which shows that one of them is wrong.
func (c *Chain) Cycle() (ad string, found bool) {
	for e, ad := range c.ads {
		if c.olderThan(end(e))[end(e)] {
			return ad, true
		}
	}
	return "", false
}

// surplus returns, for each end, the number of ranges that start there minus the number that stop there.
func (c *Chain) surplus() []int {
	surplus := make([]int, len(c.ads))
	for _, l := range c.links {
		if l.isAbandoned {
			continue
		}
		surplus[l.from]++
		surplus[l.to]--
		for _, loan := range l.loans {
			surplus[loan.from]--
			surplus[loan.to]++
		}
	}
	return surplus
}

func (c *Chain) countKeepers(parts []int) int {
	keepers := make(map[int]bool)
	for _, l := range c.links {
		if slices.Contains(parts, l.part) {
			keepers[l.keeper] = true
		}
	}
	return len(keepers)
}

// newestFirst returns the ends of all links and borrowed ranges, except genesis and growingEnd. In the result, each end comes before the
// ends that are known to be older.
func (c *Chain) newestFirst() (ends []end) {
	for _, l := range c.links {
		if !l.isAbandoned {
			ends = append(ends, l.from, l.to)
		}
		for _, loan := range l.loans {
			ends = append(ends, loan.from, loan.to)
		}
	}
	slices.Sort(ends)
	ends = slices.DeleteFunc(slices.Compact(ends), func(e end) bool { return e == genesis || e == growingEnd })
	newer := make([]int, len(c.ads)) // for each end, the number of ends that are known to be newer
	for _, e := range ends {
		for older := range c.olderThan(e) {
			newer[older]++
		}
	}
	slices.SortFunc(ends, func(a, b end) int { return cmp.Or(cmp.Compare(newer[a], newer[b]), cmp.Compare(c.ads[a], c.ads[b])) })
	return ends
}

// olderThan returns the ends that are known to precede e, except the genesis.
func (c *Chain) olderThan(e end) map[end]bool { return reachable(c.older, e) }

// notOlderThan returns e and the ends that are known to follow it, except the growing end.
func (c *Chain) notOlderThan(e end) map[end]bool {
	newer := make([][]end, len(c.ads))
	for to, older := range c.older {
		for _, from := range older {
			newer[from] = append(newer[from], end(to))
		}
	}
	found := reachable(newer, e)
	found[e] = true
	return found
}

// reachable returns the ends to which one or more edges lead from start.
func reachable(edges [][]end, start end) map[end]bool {
	found := make(map[end]bool)
	for queue := []end{start}; len(queue) > 0; queue = queue[1:] {
		for _, next := range edges[queue[0]] {
			if !found[next] {
				found[next] = true
				queue = append(queue, next)
			}
		}
	}
	return found
}
