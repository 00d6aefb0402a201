package plan

import (
	"cmp"
	"slices"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/fill"
)

// This file finds the ranges that a publisher's replicas lack, and fill.go chooses the indexers that store them.
//
// Each owner heads one replica. The planner follows adjoining ranges from the owner's open range back to the start of the chain, and from
// the end of each range that the owner has borrowed back to its start. An indexer belongs to at most one replica, so that its loss cannot
// break two. Where no range continues, the replica has a hole:
//
//	genesis ──A──► M1 ····· M2 ──E──► growing      The hole ends at M2. It starts at M1, where a range without a replica ends.
//	genesis ────B────► M3 ────F─────► growing      B and F have its content.
//
// The planner does not know the order of M1, M2 and M3. It passes M1 as a stop to the sources, which do.

// piece is a closed range that an indexer stores.
type piece struct {
	admin.Range
	of *placement
}

// lineage is the replica that one owner heads.
type lineage struct {
	owner   *placement
	members []*entry // the owner's indexer, and those whose ranges the replica uses
	hole    *hole    // the one to fill next; nil if the replica is complete
}

// hole is a range that a replica lacks; see fill.Request.
type hole struct {
	top      string
	stops    []string
	borrowed bool // it is beyond the owner's checkpoint
}

func (l *lineage) has(e *entry) bool { return slices.Contains(l.members, e) }

// lineages returns the replicas of the owners in cs, the complete ones first. It includes frozen owners, whose successors will need the
// same ranges.
func (t *tally) lineages(cs []placement) (all []*lineage) {
	var owners []*placement
	taken := make(map[*entry]bool)
	reserved := make(map[*entry]int) // the number of owners that an indexer precedes, and that may still need it
	for i, c := range cs {
		if last, ok := c.last(); ok && last.To == "" && c.countsAsReplica() {
			owners = append(owners, &cs[i])
			taken[c.on] = true
			for e := range predecessors(&cs[i], cs) {
				reserved[e]++
			}
		}
	}
	slices.SortFunc(owners, func(a, b *placement) int {
		return cmp.Or(falseFirst(t.owns(*b), t.owns(*a)), cmp.Compare(a.on.ID, b.on.ID))
	})
	attributed := attributeHolders(owners, cs)
	for _, onlyComplete := range []bool{true, false} {
		owners = slices.DeleteFunc(owners, func(owner *placement) bool {
			own, overlaps := predecessors(owner, cs), overlapping(owner, cs)
			l := trace(owner, cs, func(e *entry) bool {
				isFree := !taken[e] && (own[e] || reserved[e] == 0)
				return isFree && !overlaps[e] && (attributed[e] == nil || attributed[e] == owner)
			})
			if onlyComplete && l.hole != nil {
				return false
			}
			if l.hole == nil && !t.usesZones(owner.Publisher) { // with zones, a replica must keep the indexers of its own zone
				l = l.withoutSpareFills(cs)
				for e := range own {
					reserved[e]--
				}
			}
			for _, c := range cs {
				if attributed[c.on] != owner {
					continue
				}
				delete(attributed, c.on)
				if l.hole != nil && !l.has(c.on) { // its ranges may be beyond the hole
					l.members = append(l.members, c.on)
				}
			}
			for _, e := range l.members {
				taken[e] = true
			}
			all = append(all, l)
			return true
		})
	}
	return all
}

// withoutSpareFills omits the indexers with filled ranges that a complete replica does not need. Those ranges may have been filled for
// another replica, which would otherwise get them again.
func (l *lineage) withoutSpareFills(cs []placement) *lineage {
	for _, c := range cs {
		if !c.filled || c.on == l.owner.on || !l.has(c.on) {
			continue
		}
		if smaller := trace(l.owner, cs, func(e *entry) bool { return e != c.on && l.has(e) }); smaller.hole == nil {
			l = smaller
		}
	}
	return l
}

// predecessors returns the former owners from which a publisher has come to an owner, as far as they are still known, and can
// belong to its replica.
func predecessors(owner *placement, cs []placement) map[*entry]bool {
	found, overlaps := make(map[*entry]bool), overlapping(owner, cs)
	for id := owner.Continued; ; {
		i := slices.IndexFunc(cs, func(c placement) bool { return c.on.ID == id })
		if i < 0 || found[cs[i].on] || overlaps[cs[i].on] || cs[i].Role != admin.RoleHolder {
			return found
		}
		found[cs[i].on], id = true, cs[i].Continued
	}
}

// trace assembles an owner's replica from its own ranges, and from those of the usable indexers.
func trace(owner *placement, cs []placement, usable func(*entry) bool) *lineage {
	tr := tracer{lineage: lineage{owner: owner, members: []*entry{owner.on}}, predecessors: predecessors(owner, cs)}
	for i, c := range cs {
		if c.on != owner.on && !usable(c.on) {
			continue
		}
		for _, r := range c.stored() {
			if r.To != "" {
				tr.pieces = append(tr.pieces, piece{r, &cs[i]})
			}
		}
	}
	open, _ := owner.last()
	tr.follow(admin.Range{To: open.From}, false)
	for _, r := range owner.borrowed {
		tr.follow(r, true)
	}
	return &tr.lineage
}

// tracer holds the state of trace.
type tracer struct {
	lineage
	pieces       []piece // those that the replica can use
	predecessors map[*entry]bool
}

// follow adds the indexers that store a range to the replica, and notes its hole.
func (tr *tracer) follow(r admin.Range, borrowed bool) {
	if path, complete := tr.pathBack(r.To, r.From, make(map[string]bool)); complete {
		tr.join(path)
		return
	}
	if borrowed {
		for _, wider := range tr.owner.part().Enclosing(r) {
			if path, complete := tr.pathBack(wider.To, wider.From, make(map[string]bool)); complete {
				tr.join(path)
				return
			}
		}
	}
	// A range that starts before a borrowed one would lead past its start. The earlier fills of the hole do not, but other fills can.
	h, passed := &hole{top: r.To, borrowed: borrowed}, map[string]bool{r.To: true}
	for {
		next := slices.DeleteFunc(tr.endingAt(h.top), func(p piece) bool {
			return passed[p.From] || borrowed && (!p.of.filled || h.top == r.To && tr.isBoundary(p.From))
		})
		if len(next) == 0 {
			break
		}
		tr.join(next[:1])
		h.top, passed[next[0].From] = next[0].From, true
		if borrowed && tr.isBoundary(h.top) {
			return // the pieces include the whole range, and further fills would only repeat older content
		}
	}
	if borrowed && r.From != "" {
		h.stops = []string{r.From}
	}
	for _, p := range tr.pieces {
		// A fetch that a freeze has interrupted can leave the start of a borrowed range.
		isStop := !borrowed || p.of.filled && p.From == r.From
		if isStop && !passed[p.To] && !slices.Contains(h.stops, p.To) && len(h.stops) < fill.MaxStops {
			h.stops = append(h.stops, p.To)
		}
	}
	// Newer holes come first. Publishers mostly lose their oldest advertisements, and a fetch that is stuck there delays all other holes.
	if tr.hole == nil || borrowed && !tr.hole.borrowed {
		tr.hole = h
	}
}

// isBoundary reports whether an advertisement is known not to be in the middle of a borrowed range.
func (tr *tracer) isBoundary(ad string) bool {
	endsThere := func(r admin.Range) bool { return r.From == ad || r.To == ad }
	return ad == "" || slices.ContainsFunc(tr.owner.borrowed, endsThere) || slices.ContainsFunc(tr.owner.Ranges, endsThere)
}

// pathBack returns adjoining pieces that lead from one advertisement back to an older one.
func (tr *tracer) pathBack(from, to string, seen map[string]bool) (path []piece, found bool) {
	if from == to {
		return nil, true
	}
	seen[from] = true
	candidates := tr.endingAt(from)
	if i := slices.IndexFunc(candidates, func(p piece) bool { return p.From == to }); i >= 0 && to != "" {
		return candidates[i : i+1], true
	}
	for _, p := range candidates {
		if seen[p.From] {
			continue
		}
		if rest, found := tr.pathBack(p.From, to, seen); found {
			return append(rest, p), true
		}
	}
	return nil, false
}

// endingAt returns the pieces that end at an advertisement. It prefers the replica's indexers, the owner's predecessors, and its zone.
func (tr *tracer) endingAt(ad string) (found []piece) {
	for _, p := range tr.pieces {
		if p.To == ad {
			found = append(found, p)
		}
	}
	zone := tr.owner.on.domain
	slices.SortFunc(found, func(a, b piece) int {
		return cmp.Or(
			falseFirst(tr.has(b.of.on), tr.has(a.of.on)),
			falseFirst(tr.predecessors[b.of.on], tr.predecessors[a.of.on]),
			falseFirst(b.of.on.domain == zone, a.of.on.domain == zone),
			cmp.Compare(a.of.on.ID, b.of.on.ID),
			cmp.Compare(a.From, b.From),
		)
	})
	return found
}

func (tr *tracer) join(path []piece) {
	for _, p := range path {
		if !tr.has(p.of.on) {
			tr.members = append(tr.members, p.of.on)
		}
	}
}
