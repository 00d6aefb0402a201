package holdings

import (
	"maps"
	"slices"

	"github.com/signpost-index/signpost/api/admin"
)

// This file counts the replicas of off-chain content. An indexer reports such content as named parts, each of which is an import or a
// section of an abandoned branch. After a fork, the advertisements of a chain form a tree, and the abandoned branch consists of closed
// ranges (admin.Layout.Abandoned). The two branches are counted separately:
//
//	genesis ──A──► F ──A──► M1 ──C──► L          The abandoned ranges are counted like any others.
//	               F ──────C──────► growing      When the current branch is counted, M1 and L are aliases of F.
//
// An off-chain part without a range, such as an import, counts as present only on the indexers that report its name.

// OffChainNames returns the names of an indexer's off-chain parts from its report. A part without a name is "".
func OffChainNames(hasOffChain bool, names []string) []string {
	if hasOffChain && len(names) == 0 {
		return []string{""}
	}
	return names
}

// OffChainCovered reports whether names, the off-chain parts of one indexer, is not empty and each of them is also in elsewhere, the
// parts of other indexers. It compares only names. It therefore returns false if a part has no name, or if the other indexers have the
// same abandoned branch but have divided it into different parts.
func OffChainCovered(names, elsewhere []string) bool {
	missing := func(name string) bool { return name == "" || !slices.Contains(elsewhere, name) }
	return len(names) > 0 && !slices.ContainsFunc(names, missing)
}

func (p Part) abandoned() map[string]admin.Range {
	if p.Layout == nil {
		return nil
	}
	return p.Layout.Abandoned
}

// IsAbandoned reports whether one of the part's ranges is on an abandoned branch.
func (p Part) IsAbandoned(r admin.Range) bool {
	for _, abandoned := range p.abandoned() {
		if abandoned == r {
			return true
		}
	}
	return false
}

// IsRewind reports whether r, one of p's ranges, is a rewind or the marker of one. A rewind is an empty range that leads from an abandoned
// branch back to the fork point. Its marker is the range just before it, which starts and ends at the same advertisement. For example, if
// the abandoned branch ends at L and the fork point is F, the marker leads from L to L, and the rewind from L to F.
func (p Part) IsRewind(r admin.Range) bool {
	return r.To != "" && r.From == r.To || slices.Contains(p.rewinds(), r)
}

func (p Part) rewinds() (rewinds []admin.Range) {
	for i := 1; i < len(p.Ranges); i++ {
		marker, r := p.Ranges[i-1], p.Ranges[i]
		if marker.From == marker.To && marker.To == r.From && r.To != "" {
			rewinds = append(rewinds, r)
		}
	}
	return rewinds
}

// abandonedTakeover reports whether the indexer took the publisher over at an advertisement that is now on an abandoned branch, because
// the fork point is older than the takeover. If so, it returns both advertisements. The abandoned branch then starts in the ranges of an
// earlier owner, which may not have noticed the fork.
func (p Part) abandonedTakeover() (takeover, forkPoint string, found bool) {
	for _, r := range p.Ranges {
		if !p.IsRewind(r) && !p.IsAbandoned(r) {
			break
		}
		switch {
		case r.From == r.To:
			// If no rewind follows this marker, the publisher has started a new chain.
			takeover, forkPoint = p.Ranges[0].From, ""
		case p.IsRewind(r):
			forkPoint = r.To
		}
	}
	return takeover, forkPoint, takeover != "" && takeover != forkPoint
}

// HasPartsWithoutRange reports whether some off-chain content is known only by a name.
func (p Part) HasPartsWithoutRange() bool {
	return slices.ContainsFunc(p.OffChain, func(name string) bool { return p.abandoned()[name].To == "" })
}

// MayCrossFork reports whether one of p's ranges may start on one branch and end on another. A fork that p shows with a rewind (see
// IsRewind) does not count, because the ranges are then divided at the fork point.
func (p Part) MayCrossFork() bool {
	return p.HasPartsWithoutRange() || p.Layout != nil && p.Layout.Forked && len(p.rewinds()) == 0
}

// forkPoints maps the last advertisement of each abandoned range to its fork point, which is the oldest known advertisement from which
// the abandoned branch descends.
func forkPoints(parts []Part) map[string]string {
	parents := make(map[string]string)
	for _, p := range parts {
		for _, r := range p.abandoned() {
			// If indexers report different starts for ranges with the same end, choose the lowest CID string, so that the result does not
			// depend on the order of parts.
			if known, ok := parents[r.To]; !ok || r.From < known {
				parents[r.To] = r.From
			}
		}
	}
	var rewinds []admin.Range
	for _, p := range parts {
		rewinds = append(rewinds, p.rewinds()...)
	}
	// The end of a rewind is a fork point too, but is less reliable: an indexer that could not learn the fork point has rewound to an
	// older advertisement. A rewind is therefore used only if nothing is known yet about the start of its branch, or if no indexer has
	// rewound to the known start (root). If some indexer has, root is kept as the fork point.
	for _, r := range rewinds {
		root := rootOf(parents, r.From)
		if root == r.From || !slices.ContainsFunc(rewinds, func(other admin.Range) bool { return other.To == root }) {
			parents[r.From] = r.To
		}
	}
	points := make(map[string]string)
	for ad := range parents {
		root := rootOf(parents, ad)
		if _, isCycle := parents[root]; !isCycle && ad != "" {
			points[ad] = root
		}
	}
	return points
}

// rootOf returns the oldest ancestor of an advertisement in the map parents. If a publisher returns to an old branch, the map can have a
// cycle. The result is then some advertisement in that cycle.
func rootOf(parents map[string]string, ad string) string {
	for range parents {
		if parent, ok := parents[ad]; ok {
			ad = parent
		}
	}
	return ad
}

// foldBranches makes the last advertisement of each abandoned range an alias of its fork point, so that the graph describes only the
// current branch.
func (c *Chain) foldBranches(parts []Part) {
	points := forkPoints(parts)
	for _, ad := range slices.Sorted(maps.Keys(points)) {
		c.ends[ad] = c.endAt(points[ad])
	}
}

// hasUnnoticedBranches reports whether the other indexers have the wanted number of replicas of each unnoticed range of c.needed. A range
// is unnoticed if other reports show that it is on an abandoned branch, but c.needed does not report it as abandoned. That happens while
// the indexer is down, or too full to read the chain. The result is true if there is no such range.
func (c *comparison) hasUnnoticedBranches(wanted int) bool {
	showsFork := func(e extent) bool { return len(e.layout.Abandoned) > 0 || e.layout.Forked }
	if !slices.ContainsFunc(c.others, showsFork) && !slices.ContainsFunc(c.leaving, showsFork) {
		return true
	}
	parts := c.offChainParts()
	points := forkPoints(parts)
	for _, p := range parts {
		takeover, forkPoint, found := p.abandonedTakeover()
		if _, isKnown := points[takeover]; found && !isKnown {
			points[takeover] = forkPoint
		}
	}
	for _, r := range c.needed.piecesOnChain() {
		point, isAbandoned := points[r.To]
		if !isAbandoned {
			continue
		}
		chain, _ := newAbandonedChain(parts)
		at := section{after: []end{chain.endAt(r.From), chain.endAt(point)}, upTo: []end{chain.endAt(r.To)}}
		chain.index()
		if chain.replicasAt(at, wanted) < wanted {
			return false
		}
	}
	return true
}

// offChainParts returns a Part for c.needed, followed by one for each of c.leaving and c.others. Only the content of the usable replicas
// in c.others counts.
func (c *comparison) offChainParts() []Part {
	parts := []Part{c.needed.part().OrderOnly()}
	for _, r := range c.leaving {
		parts = append(parts, r.part().OrderOnly())
	}
	for _, r := range c.others {
		p := r.part()
		p.LacksContent = r.unusable != None
		parts = append(parts, p)
	}
	return parts
}

// isFolded reports whether ad is an abandoned advertisement that foldBranches has made an alias of its fork point. Callers must not use a
// range that ends at such an alias as evidence of the order. The range would appear to end at the fork point, although it can start after
// the fork point.
func (c *Chain) isFolded(ad string) bool {
	e, known := c.ends[ad]
	return known && c.ads[e] != ad
}

// OffChainRange returns the range of the off-chain content with the given name, if one of the Parts reports a range for it.
func OffChainRange(parts []Part, name string) (_ admin.Range, found bool) {
	for _, p := range parts {
		if r := p.abandoned()[name]; r.To != "" {
			return r, true
		}
	}
	return admin.Range{}, false
}

// OffChainHole is an off-chain part, or the older section of one, that has too few replicas.
type OffChainHole struct {
	// The hole extends from Top back to the nearest of the Stops. Top is empty if the part has no range.
	Top   string
	Stops []string
	// Keepers are the indexers that may have the content of the hole, as indexes into the slice of Parts.
	Keepers []int
}

// OffChainCopies returns the number of replicas of the least replicated off-chain part of parts[source], up to the limit.
func OffChainCopies(parts []Part, source, limit int) int {
	for _, name := range parts[source].OffChain {
		for limit > 0 {
			if _, isShort := FindOffChainHole(parts, source, name, limit); !isShort {
				break
			}
			limit--
		}
	}
	return limit
}

// FindOffChainHole reports whether a named off-chain part of parts[source] may have fewer than the wanted number of replicas.
func FindOffChainHole(parts []Part, source int, name string, wanted int) (h OffChainHole, isShort bool) {
	return findOffChainHole(parts, nil, source, name, wanted)
}

// SeemsToLackOffChain is like FindOffChainHole, but accepts weaker evidence: it also uses the order of advertisements reported by
// indexers that show no sign of a fork. Such indexers have normally not read the new branch yet, so their ranges do not cross the fork.
// Because that is not certain, a result of false does not prove that there are enough replicas.
//
// The weaker evidence is not taken from a Part whose content does not count, such as that of an indexer that is being drained. A drain
// ends only once FindOffChainHole proves that there are enough replicas. If the drained indexer's own report made the content seem
// replicated, the content would not be copied, and the drain would wait for ever.
func SeemsToLackOffChain(parts []Part, source int, name string, wanted int) bool {
	isIgnored := func(p Part) bool { return p.LacksContent || len(p.OffChain)+len(p.rewinds()) > 0 || p.MayCrossFork() }
	_, isShort := findOffChainHole(parts, slices.DeleteFunc(slices.Clone(parts), isIgnored), source, name, wanted)
	return isShort
}

// findOffChainHole implements FindOffChainHole. It also trusts the order of advertisements that the Parts in hints show.
func findOffChainHole(parts, hints []Part, source int, name string, wanted int) (h OffChainHole, isShort bool) {
	r, hasRange := OffChainRange(parts, name)
	if !hasRange {
		r = admin.Range{To: "the end of part " + name}
	}
	c, abandoned := newAbandonedChain(parts)
	for _, p := range hints {
		c.addOrder(p)
	}
	needed := c.intervalOf(r)
	for i, p := range parts {
		if !p.LacksContent && (i == source || name != "" && slices.Contains(p.OffChain, name)) {
			c.links = append(c.links, link{interval: needed, part: i, keeper: keeperOf(parts, i)})
		}
	}
	c.index()
	keepers, isShort := c.findShortage(section{after: []end{needed.from}, upTo: []end{needed.to}}, wanted)
	if !isShort {
		return h, false
	}
	for i, p := range parts {
		if !p.LacksContent && slices.Contains(keepers, keeperOf(parts, i)) {
			h.Keepers = append(h.Keepers, i)
		}
	}
	if hasRange {
		h.Top, h.Stops = c.narrowHole(needed, keepers, abandoned)
	}
	return h, true
}

// newAbandonedChain returns a graph of the closed ranges in parts, and the set of ends at which abandoned ranges stop. The caller must
// call c.index before a search.
//
// The graph records the order of advertisements only within abandoned branches, and just before them. If it had the full order, a range
// that starts on an abandoned branch and ends on another branch would seem to include the rest of the abandoned branch.
func newAbandonedChain(parts []Part) (c *Chain, abandoned map[end]bool) {
	c, abandoned = newChain(), make(map[end]bool)
	startsAbandoned := make(map[string]bool)
	for i, p := range parts {
		for _, name := range slices.Sorted(maps.Keys(p.abandoned())) {
			r := p.abandoned()[name]
			c.addPrecedence(r.From, r.To)
			abandoned[c.endAt(r.To)] = true
			startsAbandoned[r.From] = true
		}
		for _, r := range p.all() {
			if !p.LacksContent && r.To != "" && !p.IsRewind(r) {
				c.links = append(c.links, link{interval: c.intervalOf(r), part: i, keeper: keeperOf(parts, i)})
			}
		}
	}
	for i, p := range parts {
		// A span that starts on an abandoned branch also ends on that branch, so it shows the order there. That holds even if its indexer
		// is too full to notice the fork, and so does not report the span as abandoned. A span that ends where an abandoned range starts
		// shows which other ranges start early enough to include that range.
		for _, span := range p.Spans {
			adjoinsBranch := abandoned[c.ends[span.From]] || startsAbandoned[span.To]
			if adjoinsBranch && !p.MayCrossFork() {
				c.addPrecedence(span.From, span.To)
			}
		}
		if p.Layout == nil {
			continue
		}
		for _, run := range p.Layout.Runs {
			switch {
			case !abandoned[c.ends[run.To]]:
			case len(p.abandoned()) > 0:
				c.addPrecedence(run.From, run.To)
			case !p.LacksContent && !p.MayCrossFork():
				// The indexer has not noticed the fork, so one of its ranges may start before the fork point. The run is the part of
				// that range that is on the abandoned branch.
				c.links = append(c.links, link{interval: c.intervalOf(run), part: i, keeper: keeperOf(parts, i)})
			}
		}
	}
	return c, abandoned
}

// narrowHole returns the section of the abandoned range r that has too few replicas. keepers identifies the indexers or zones that have
// that section (link.keeper). The section can be shorter than r, because an earlier, partial copy may have stored the newer
// advertisements of r on another indexer.
func (c *Chain) narrowHole(r interval, keepers []int, abandoned map[end]bool) (top string, stops []string) {
	others := slices.DeleteFunc(slices.Clone(c.links), func(l link) bool { return slices.Contains(keepers, l.keeper) })
	// The loop below shortens the hole. While another indexer has a range that ends at the hole's newest advertisement, the start of that
	// range becomes the newest advertisement. That start must not be a fork point, because a copy of the hole would then store
	// advertisements of the current branch again.
	isForkPoint := func(e end) bool {
		return e == genesis || slices.ContainsFunc(c.links, func(l link) bool { return l.to == e && !abandoned[e] })
	}
	newest := r.to
	for range others {
		i := slices.IndexFunc(others, func(l link) bool { return l.to == newest && !isForkPoint(l.from) })
		if i < 0 || c.olderThan(r.from)[others[i].from] {
			break
		}
		newest = others[i].from
	}
	if r.from != genesis {
		stops = append(stops, c.ads[r.from])
	}
	for _, l := range others {
		if abandoned[l.to] && l.to != newest && !slices.Contains(stops, c.ads[l.to]) {
			stops = append(stops, c.ads[l.to])
		}
	}
	return c.ads[newest], stops
}
