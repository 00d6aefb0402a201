package plan

import (
	"cmp"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// Needing returns the publishers that would have too few whole copies without the
// indexer. If there are any, drain the indexer before it leaves the pool. Only what other
// indexers were read to have counts.
func Needing(v View, indexer peer.ID) []peer.ID {
	t := newTally(v)
	return t.publishersOn(indexer, func(c placement) bool { return !c.on.Lost && t.needs(c) })
}

// publishersOn returns, ascending, the publishers that have a wanted placement on the indexer.
func (t *tally) publishersOn(indexer peer.ID, wanted func(placement) bool) (publishers []peer.ID) {
	for p, cs := range t.copies {
		if slices.ContainsFunc(cs, func(c placement) bool { return c.on.ID == indexer && wanted(c) }) {
			publishers = append(publishers, p)
		}
	}
	slices.Sort(publishers)
	return publishers
}

func (t *tally) needs(c placement) bool {
	p, e := c.Publisher, c.on
	if c.empty(e.Plain) {
		return !slices.ContainsFunc(t.copies[p], func(d placement) bool { return d.on != e && t.owns(d) })
	}
	wish := t.wishedCopies(p)
	left := t.without(p, c, wish)
	return left == 0 || left < wish && (e.Plain || left < t.copiesOn(p, func(placement) bool { return true }, 0, wish))
}

// Surplus returns the releases that remove what holders keep although others have
// enough whole copies. An operator has to request them: Plan removes nothing that is
// in surplus.
func Surplus(v View) []Step {
	t := newTally(v)
	var steps []Step
	for p, cs := range t.copies {
		if t.busy[p] || slices.ContainsFunc(cs, func(c placement) bool { return c.on.Plain }) {
			continue
		}
		steps = t.surplus(p, steps)
	}
	slices.SortFunc(steps, func(a, b Step) int {
		return cmp.Or(cmp.Compare(a.Publisher, b.Publisher), cmp.Compare(a.Indexer, b.Indexer))
	})
	return steps
}

// surplus goes over the holders of p, the fullest first.
func (t *tally) surplus(p peer.ID, steps []Step) []Step {
	holders := slices.DeleteFunc(slices.Clone(t.copies[p]), func(c placement) bool {
		return c.Role != admin.RoleHolder || !c.on.Reachable || c.on.refused[p]
	})
	slices.SortFunc(holders, func(a, b placement) int {
		return cmp.Or(cmp.Compare(a.on.Room, b.on.Room), cmp.Compare(a.on.ID, b.on.ID))
	})
	gone := make(map[*entry]bool)
	wish := t.wishedCopies(p)
	for _, c := range holders {
		gone[c.on] = true
		left := t.copiesOn(p, func(d placement) bool { return !gone[d.on] }, c.Height, wish)
		if left < wish || t.hasUniqueOffChain(c, gone) {
			delete(gone, c.on)
			continue
		}
		steps = append(steps, Step{Kind: Release, Publisher: p, Indexer: c.on.ID, Why: ReasonClean})
	}
	return steps
}

// LackingCopies returns the publishers that the indexer has a part of, and of which the other
// indexers that answer have fewer whole copies than asked for, up to the last ad that the
// indexer has. Frontends count in the same way.
func LackingCopies(v View, indexer peer.ID, copies int) (publishers []peer.ID) {
	if copies == 0 {
		return nil
	}
	t := newTally(v)
	others := func(d placement) bool { return d.on.ID != indexer && d.on.Reachable && !d.on.Plain }
	return t.publishersOn(indexer, func(c placement) bool {
		has := c.on.Plain || len(c.Ranges) > 0 && !c.empty(false)
		return has && (c.Unsure || t.copiesOn(c.Publisher, others, max(c.Height, c.Top), copies) < copies)
	})
}
