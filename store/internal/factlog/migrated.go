package factlog

import (
	"math"
	"slices"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// RefileMigratedItems moves the migrated items that a void walk has placed back to their inherited positions. A Reset leaves that to the
// next load of each item, but no advertisement leads to a migrated item, so it is found only by its position.
//
// Each item moves once after a Reset. The other void items then share one position for each walk, and are passed with one seek.
func (c *Context) RefileMigratedItems() {
	for from := following(facts.InheritedPosition(math.MaxUint64)); !c.t.Failed(); {
		m, found := c.ceiling(rows.Items, from)
		if !found || !c.isVoid(m) {
			return
		}
		if a := c.t.Ad(c.t.indexedEntry(m.Name).Ad); slices.Contains(a.places, place{c.Key, rows.Items, m}) {
			from = following(m.Position)
		}
	}
}

// maxPassedItems limits the search of MigratedItemFrom, which would otherwise take quadratic time in a context with very many items.
const maxPassedItems = 256

// MigratedItemFrom returns the record ID of the oldest migrated item at or above a position, or 0 if there is none nearby.
func (c *Context) MigratedItemFrom(p facts.Position) uint64 {
	for range maxPassedItems {
		m, found := c.ceiling(rows.Items, p)
		if !found {
			break
		}
		if item := c.t.indexedEntry(m.Name); item.Migrated {
			return item.Record
		}
		p = following(m.Position)
	}
	return 0
}

// following returns the lowest position above p.
func following(p facts.Position) facts.Position {
	if p.Below == 0 {
		return facts.Position{Seen: p.Seen + 1, Below: math.MaxUint32}
	}
	return facts.Position{Seen: p.Seen, Below: p.Below - 1}
}
