package plan

import (
	"math"
	"slices"

	"github.com/signpost-index/signpost/api/admin"
)

// This file infers the replica to which a holder belongs. Handoffs show that only for the predecessors of an owner, and only until one of
// them leaves the pool. If a replica used a range on a holder of another replica, all other ranges of that holder would be copied again.
//
// The ranges of one replica adjoin, and do not overlap. Their ends are therefore evidence:
//
//	genesis ──A──► M1        M2 ──E──► growing      H adjoins A and E.
//	               M1 ──H──► M2
//	genesis ───────B───────► M2 ──F──► growing      It also adjoins F, but it overlaps B, which ends at the same advertisement.

// overlapWeight is how many adjoining ends one overlap outweighs. Ranges of different replicas can adjoin by chance.
const overlapWeight = 4

// outline counts the ranges of a replica that start and end at each advertisement. A borrowed range counts negatively.
type outline struct {
	owner        *placement
	overlaps     map[*entry]bool // see overlapping
	starts, ends map[string]int
}

func (o *outline) add(ranges []admin.Range, count int) {
	for _, r := range ranges {
		o.starts[r.From] += count
		if r.To != "" {
			o.ends[r.To] += count
		}
	}
}

// fit is positive if a holder's ranges adjoin those of the replica, and negative if they overlap them.
func (o *outline) fit(holder placement) (score int) {
	rate := func(same, opposite int) {
		if same > 0 {
			score -= overlapWeight
		} else if opposite > same {
			score++
		}
	}
	for _, r := range holder.stored() {
		rate(o.starts[r.From], o.ends[r.From])
		rate(o.ends[r.To], o.starts[r.To])
	}
	if o.overlaps[holder.on] {
		score -= overlapWeight * len(holder.stored())
	}
	if holder.on.domain == o.owner.on.domain {
		score++
	}
	return score
}

// stored returns the ranges that c contributes to a replica.
func (c placement) stored() []admin.Range {
	if !c.countsAsReplica() || len(c.LeansOn) > 0 {
		return nil
	}
	return slices.Concat(c.Ranges, c.spans)
}

// attributeHolders returns the owners to whose replicas the holders in cs belong. It omits the owners' predecessors, and the holders for
// which the evidence is inconclusive. It decides the clearest case first, whose ranges are then evidence for the others.
func attributeHolders(owners []*placement, cs []placement) map[*entry]*placement {
	if len(owners) < 2 {
		return nil
	}
	undecided := slices.DeleteFunc(slices.Clone(cs), func(c placement) bool { return len(c.stored()) == 0 })
	var outlines []*outline
	for _, owner := range owners {
		o := &outline{owner: owner, overlaps: overlapping(owner, cs), starts: make(map[string]int), ends: make(map[string]int)}
		o.add(owner.borrowed, -1)
		known := predecessors(owner, cs)
		known[owner.on] = true
		for _, c := range cs {
			if known[c.on] {
				o.add(c.stored(), 1)
			}
		}
		undecided = slices.DeleteFunc(undecided, func(c placement) bool { return known[c.on] })
		outlines = append(outlines, o)
	}
	attributed := make(map[*entry]*placement)
	for {
		var replica *outline
		var clearest, largestLead int
		for i, holder := range undecided {
			if best, lead := bestFit(outlines, holder); lead > largestLead {
				replica, clearest, largestLead = best, i, lead
			}
		}
		if replica == nil {
			return attributed
		}
		attributed[undecided[clearest].on] = replica.owner
		replica.add(undecided[clearest].stored(), 1)
		undecided = slices.Delete(undecided, clearest, clearest+1)
	}
}

// bestFit returns the replica that a holder fits best, and its lead over the next one. There must be at least two.
func bestFit(outlines []*outline, holder placement) (best *outline, lead int) {
	first, second := math.MinInt, math.MinInt
	for _, o := range outlines {
		score := o.fit(holder)
		second = max(second, min(first, score))
		if score > first {
			best, first = o, score
		}
	}
	return best, first - second
}
