package factlog

import (
	"cmp"
	"math"
	"slices"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// noteLedger lists the ledger of an Inherited entry or a migrated item in the log's head.
func (t *Tx) noteLedger(e *facts.Entry) {
	if e.Op != facts.Inherited && !e.Migrated {
		return
	}
	var checkpoint facts.AdID
	if e.IsCheckpoint {
		checkpoint = e.Ad
	}
	id, _ := rows.LedgerOf(e.Position)
	known := t.Head.Ledgers.Len()
	t.Head.IsConverted, t.Head.Ledgers = true, t.Head.Ledgers.With(id, checkpoint)
	if known > 0 && t.Head.Ledgers.Len() > known && !t.Head.IsUnnamed {
		t.Head.Reading.NeedsHead = true // the floor may now be lower
	}
}

// inheritedPrecedence orders the outcomes that different old stores have for one advertisement.
var inheritedPrecedence = [facts.NumOutcomes]int{
	facts.Pending: 1, facts.Excluded: 2, facts.Rejected: 3, facts.Superseded: 4, facts.Applied: 5,
}

// foldInherited returns the Inherited entry of an advertisement whose outcome counts, or nil. It also reports whether the advertisement is
// in the floor of all ledgers. Above that floor, some store may have missed a removal.
func foldInherited(entries []*entry, reset segment.Time, ledgers rows.Ledgers) (decisive *facts.Entry, isFloor bool) {
	var floors []rows.LedgerID
	for _, e := range entries {
		if e.Op != facts.Inherited {
			continue
		}
		if decisive == nil {
			decisive = &e.Entry
		} else if cmp.Or(cmp.Compare(inheritedPrecedence[e.Outcome], inheritedPrecedence[decisive.Outcome]), e.Compare(decisive)) > 0 {
			decisive = &e.Entry
		}
		if id, _ := rows.LedgerOf(e.Position); e.EndsWalk && e.Time > reset && !slices.Contains(floors, id) {
			floors = append(floors, id)
		}
	}
	return decisive, len(floors) > 0 && len(floors) >= ledgers.Len()
}

// InheritedFrom returns the advertisement's Inherited entry from one ledger, or nil.
func (a *Ad) InheritedFrom(ledger rows.LedgerID) *facts.Entry {
	for _, e := range a.entries {
		if e.Op == facts.Inherited && ledger.Contains(e.Position) {
			return &e.Entry
		}
	}
	return nil
}

// UnplacedItemFrom returns the advertisement of the oldest migrated item that still has its inherited position, and is at or above the
// given one in the same ledger. It returns nil if there is none.
func (c *Context) UnplacedItemFrom(p facts.Position) *Ad {
	ledger, _ := rows.LedgerOf(p)
	m, found := c.ceiling(rows.Items, p)
	if !found || !ledger.Contains(m.Position) {
		return nil
	}
	if item := c.t.indexedEntry(m.Name); item.Migrated && !c.t.Ad(item.Ad).Read {
		return c.t.Ad(item.Ad)
	}
	return nil
}

// RefileMigratedItems moves the migrated items that a void walk has placed back to their inherited positions. A Reset leaves that to the
// next load of each item, but no advertisement leads to a migrated item, so it is found only by its position.
//
// Each item moves once after a Reset. The other void items then share one position for each walk, and are passed with one seek.
func (c *Context) RefileMigratedItems() {
	for from := following(rows.MaxLedgerID.Position(math.MaxInt64)); !c.t.Failed(); {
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

// MigratedItemFrom looks for the oldest migrated item at or above a position, and nearby. record is 0 if this store does not have it.
func (c *Context) MigratedItemFrom(p facts.Position) (record uint64, found bool) {
	for range maxPassedItems {
		m, found := c.ceiling(rows.Items, p)
		if !found {
			break
		}
		if item := c.t.indexedEntry(m.Name); item.Migrated {
			return item.Record, true
		}
		p = following(m.Position)
	}
	return 0, false
}

// IsLost reports whether the advertisement stands for a migrated item that no member had when SetLost was called.
func (a *Ad) IsLost() bool { return a.row.Replace && a.ID.IsSynthetic() }

// SetLost makes IsLost true. That concerns only this store, and outlasts a Reset.
func (a *Ad) SetLost() { a.row.Replace = true }

// HasLostItemFrom reports whether a migrated item at or above a position, and nearby, is lost.
func (c *Context) HasLostItemFrom(p facts.Position) bool {
	for range maxPassedItems {
		m, found := c.ceiling(rows.Items, p)
		if !found {
			break
		}
		if item := c.t.indexedEntry(m.Name); item.Migrated && item.Record == 0 && c.t.Peek(item.Ad).IsLost() {
			return true
		}
		p = following(m.Position)
	}
	return false
}

// following returns the lowest position above p.
func following(p facts.Position) facts.Position {
	if p.Below == 0 {
		return facts.Position{Seen: p.Seen + 1, Below: math.MaxUint64}
	}
	return facts.Position{Seen: p.Seen, Below: p.Below - 1}
}
