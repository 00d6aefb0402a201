package holdings

import (
	"slices"

	"github.com/signpost-index/signpost/api/admin"
)

// This file counts replicas. A chain has n replicas if each of its advertisements is on n indexers, however their ranges are divided.
//
// Reports name only the advertisements at which ranges start and end. This file calls those advertisements ends. The reports do not show
// the complete order of the ends, so the count relies on paths. A path moves forward through the ranges that indexers store, and may move
// back to any end that is known to be older:
//
//	genesis ─────A─────► M2                 A and B have the whole chain
//	              M1 ───────B───► growing   if M1 is known to precede M2.
//
// A path from the start of the chain (genesis) to its head (the growing end) passes each advertisement in the forward direction, so each
// advertisement is on one of the indexers along the path. The chain has n replicas if such a path still exists after any n-1 indexers are
// removed. The result is the lowest count among all orders of the ends that agree with the reports, so missing evidence can only lower
// it.

// maxSteps limits the work of one search, because the work is exponential in the number of replicas. A search that exceeds the limit
// reports too few replicas.
const maxSteps = 1 << 24

// end identifies an advertisement at which a range starts or ends.
type end int

const (
	genesis end = iota
	growingEnd
)

// interval is a range between two ends.
type interval struct{ from, to end }

// link is a range that a path can pass in the forward direction.
type link struct {
	interval
	part int // the index of the Part that stores it
	// keeper identifies the indexer that stores the range, or its zone if zones are counted. Links with the same keeper fail together.
	keeper int
	// loans is set only for an open range. It lists the borrowed ranges: the sections that the indexer has not stored itself.
	loans []interval
	// isAbandoned is true for a range on an abandoned branch. Such a range stays in the graph because an indexer that has not noticed the
	// fork can have ranges that adjoin it, and a path can reach those ranges only through this link. The search for holes ignores the
	// link, because it would otherwise mistake the link's start for the newest advertisement of a hole.
	isAbandoned bool
}

// Chain is the graph of the ranges of one chain. It is not safe for concurrent use.
type Chain struct {
	ads      []string // the CID of each end, indexed by end
	ends     map[string]end
	links    []link
	starting [][]*link // the links that start at each end, indexed by end
	older    [][]end   // some of the ends that precede each end, indexed by end

	unobtainable []string // the newest advertisement of each hole that cannot be filled; see unobtainable.go

	// These fields are the state of findPath.
	search int
	visits []visit // indexed by end
	queue  []end
	steps  int
}

// visit records how a search has reached an end. The field via is nil if the search got there by moving back from a newer end.
type visit struct {
	search int
	from   end
	via    *link
}

// NewChain returns the graph of the ranges in parts. It omits an open range unless its indexer has reached the given height.
func NewChain(parts []Part, height uint64) *Chain {
	c := newChain()
	c.foldBranches(parts)
	c.unobtainable = unobtainableTops(parts)
	for i, p := range parts {
		if !p.Forked {
			c.addOrder(p)
		}
		if !p.LacksContent {
			c.addLinks(parts, i, !p.Empty && p.Height >= height)
		}
	}
	c.index()
	return c
}

func newChain() *Chain {
	return &Chain{ads: []string{"", ""}, older: make([][]end, 2), ends: map[string]end{"": genesis}}
}

// endAt returns the end for an advertisement, and adds it if it is new.
func (c *Chain) endAt(ad string) end {
	e, known := c.ends[ad]
	if !known {
		e = end(len(c.ads))
		c.ends[ad] = e
		c.ads = append(c.ads, ad)
		c.older = append(c.older, nil)
	}
	return e
}

func (c *Chain) intervalOf(r admin.Range) interval {
	if r.To == "" {
		return interval{c.endAt(r.From), growingEnd}
	}
	return interval{c.endAt(r.From), c.endAt(r.To)}
}

// addOrder adds what a part shows about the order of the ends.
func (c *Chain) addOrder(p Part) {
	var runs []admin.Range
	if p.Layout != nil {
		runs = p.Layout.Runs
	}
	for _, ranges := range [][]admin.Range{p.Ranges, p.Spans, p.Borrowed, runs} {
		for _, r := range ranges {
			if !p.IsRewind(r) && !c.isFolded(r.To) {
				c.addPrecedence(r.From, r.To)
			}
		}
	}
	order := OrderOf(p.Layout)
	for i := 1; i < len(order); i++ {
		if !c.isFolded(order[i]) {
			c.addPrecedence(order[i-1], order[i])
		}
	}
}

func (c *Chain) addPrecedence(older, newer string) {
	from, to := c.endAt(older), c.endAt(newer)
	if from != genesis && to != genesis && from != to {
		c.older[to] = append(c.older[to], from)
	}
}

// keeperOf returns the value of link.keeper for parts[i].
func keeperOf(parts []Part, i int) int {
	if parts[i].Zone == "" {
		return i
	}
	return slices.IndexFunc(parts, func(other Part) bool { return other.Zone == parts[i].Zone })
}

// addLinks adds a link for each range and span of parts[i]. It includes the open range only if withOpen is true.
func (c *Chain) addLinks(parts []Part, i int, withOpen bool) {
	p, keeper := parts[i], keeperOf(parts, i)
	for _, r := range p.all() {
		if r.To == "" && !withOpen {
			continue
		}
		if c.isFolded(r.From) && p.IsRewind(r) {
			// Add no link for a rewind, which is the empty range that leads from an abandoned branch back to the fork point. foldBranches
			// has made its start an alias of the fork point, so both of its ends are normally the same. If indexers disagree about the
			// fork point, the ends differ, and a link between them would claim content that the indexer does not have.
			continue
		}
		l := link{interval: c.intervalOf(r), part: i, keeper: keeper, isAbandoned: p.IsAbandoned(r)}
		if l.to == growingEnd {
			for _, borrowed := range p.Borrowed {
				l.loans = append(l.loans, c.intervalOf(borrowed))
			}
		}
		if l.from != l.to {
			c.links = append(c.links, l)
		}
	}
}

// index must be called after the last end and link have been added.
func (c *Chain) index() {
	c.visits = make([]visit, len(c.ads))
	c.starting = make([][]*link, len(c.ads))
	for i, l := range c.links {
		c.starting[l.from] = append(c.starting[l.from], &c.links[i])
	}
}

// section describes the part of the chain that a search examines. An advertisement is in the section if it is newer than every end in
// section.after, and not newer than any end in section.upTo.
type section struct {
	after, upTo []end
	omitted     []int   // the indexers or zones (link.keeper) that are assumed to store the section; paths must avoid them
	lent        []*link // the open ranges that are assumed to have borrowed the section; paths must avoid them too
}

func (s section) excludes(l *link) bool {
	return slices.Contains(s.omitted, l.keeper) || slices.Contains(s.lent, l)
}

// Replicas returns the number of replicas of the whole chain, up to the limit.
func (c *Chain) Replicas(limit int) int { return c.replicasAt(section{}, limit) }

func (c *Chain) replicasAt(at section, limit int) int {
	for n := range limit {
		c.steps = 0
		if _, isShort := c.findShortage(at, n+1); isShort {
			return n
		}
	}
	return limit
}

// findShortage reports whether an advertisement in the given section of the chain may have fewer than the wanted number of replicas. If
// so, it also returns the indexers or zones (link.keeper) that have the advertisement in that case.
func (c *Chain) findShortage(at section, wanted int) (keepers []int, isShort bool) {
	if len(at.omitted) >= wanted {
		return nil, false
	}
	path, found := c.findPath(at)
	if !found {
		return at.omitted, true
	}
	if c.hasSeparatePaths(at, path, wanted-len(at.omitted)) {
		return nil, false
	}
	// The path crosses the whole section, so any advertisement with too few replicas must be within one of the path's links. The indexer
	// of that link has either stored or borrowed the advertisement. For each link, assume each of the two cases in turn, and check
	// whether the other links supply the remaining replicas.
	for i, l := range path {
		if !slices.ContainsFunc(path[:i], func(tried *link) bool { return tried.keeper == l.keeper }) {
			next := at
			next.omitted = append(slices.Clip(at.omitted), l.keeper)
			if keepers, isShort := c.findShortage(next, wanted); isShort {
				return keepers, true
			}
		}
		for _, loan := range l.loans {
			next := at
			next.after, next.upTo = append(slices.Clip(at.after), loan.from), append(slices.Clip(at.upTo), loan.to)
			next.lent = append(slices.Clip(at.lent), l)
			if keepers, isShort := c.findShortage(next, wanted); isShort {
				return keepers, true
			}
		}
	}
	return nil, false
}

// hasSeparatePaths reports whether n paths, including the given one, cross a section of the chain independently: no two of them use the
// same indexer or zone, and none uses an open range with borrowed content. Such paths prove n replicas. This is a shortcut for the usual
// case, and can return false although the paths exist.
func (c *Chain) hasSeparatePaths(at section, path []*link, n int) bool {
	for _, l := range path {
		if len(l.loans) > 0 {
			return false
		}
		at.omitted = append(slices.Clip(at.omitted), l.keeper)
	}
	if n == 1 {
		return true
	}
	next, found := c.findPath(at)
	return found && c.hasSeparatePaths(at, next, n-1)
}

// findPath returns the links of a shortest path across a section of the chain. The path is empty if the bounds of the section leave no
// advertisement between them.
func (c *Chain) findPath(at section) (path []*link, found bool) {
	c.search++
	c.queue = c.queue[:0]
	for _, start := range at.after {
		c.reach(start, start, nil)
	}
	c.reach(genesis, genesis, nil)
	for i := 0; i < len(c.queue) && c.steps < maxSteps; i++ {
		e := c.queue[i]
		if e == growingEnd || slices.Contains(at.upTo, e) {
			return c.pathTo(e), true
		}
		for _, older := range c.older[e] {
			c.reach(older, e, nil)
		}
		for _, l := range c.starting[e] {
			if !at.excludes(l) {
				c.reach(l.to, e, l)
			}
		}
	}
	return nil, false
}

// reach queues an end, unless the current search has reached it before.
func (c *Chain) reach(e, from end, via *link) {
	c.steps++
	if c.visits[e].search != c.search {
		c.visits[e] = visit{c.search, from, via}
		c.queue = append(c.queue, e)
	}
}

// pathTo returns the links through which the current search has reached an end, the last one first.
func (c *Chain) pathTo(e end) (path []*link) {
	for ; c.visits[e].from != e; e = c.visits[e].from {
		if l := c.visits[e].via; l != nil {
			path = append(path, l)
		}
	}
	return path
}
