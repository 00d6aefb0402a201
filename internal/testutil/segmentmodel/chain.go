package segmentmodel

import (
	"cmp"
	"maps"
	"slices"
)

// AdID stands for the CID of an advertisement. The first advertisement's Previous is 0.
type AdID int

// Kind is the effect of an advertisement on its context.
type Kind int

const (
	Add Kind = iota
	Update
	Remove
)

// Ad is an advertisement.
type Ad struct {
	ID, Previous AdID
	Kind         Kind
	Context      int
}

// A Position orders advertisements: first by the time at which a walk saw its head, and then by the distance below
// that head. If the log has several positions for an advertisement, the lowest counts.
type Position struct {
	Seen  Time
	Below int
}

func (p Position) Compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Seen, q.Seen), cmp.Compare(q.Below, p.Below))
}

func (p Position) previous() Position { return Position{p.Seen, p.Below + 1} }

// Chain is what an owner derives from its log. The product keeps it in tables, and updates them entry by entry.
type Chain struct {
	Ads       map[AdID]Ad       // the advertisements read by walks that started after the newest Reset
	Positions map[AdID]Position // the lowest position of each of Ads
	Items     map[Name]Entry    // stored or adopted, and not killed; Name and Time are always those of the Stored entry
	Killed    map[Name]bool
	Metadata  map[int]Entry // for each context, the newest entry that describes it
	Waived    map[AdID]bool // the advertisements whose newest Waived or Requeued entry is a waiver, and later than any Reset

	Ledgers map[Name]Ledger // those of the converted stores, by their Inherited entries
	Floor   map[AdID]bool   // the advertisements at which walks end without reading them
}

// Fold derives the state of a log from its entries, which may be in any order. Segments that were born until forgotten are void.
func Fold(entries []Entry, forgotten Time) Chain {
	entries = slices.DeleteFunc(slices.Clone(entries), func(e Entry) bool { return e.Name.Segment.Born <= forgotten })
	c := Chain{
		Ads: map[AdID]Ad{}, Positions: map[AdID]Position{},
		Items: map[Name]Entry{}, Killed: map[Name]bool{}, Metadata: map[int]Entry{},
		Waived: map[AdID]bool{}, Ledgers: map[Name]Ledger{}, Floor: floorOf(entries),
	}
	var reset Time
	for _, e := range entries {
		switch {
		case e.Op == Reset:
			reset = max(reset, e.Time)
		case e.Op == Killed:
			c.Killed[e.Item] = true
		case e.Op == Inherited:
			c.Ledgers[e.Name] = e.Migration.Ledger
		}
	}
	decisions := map[AdID]Entry{}
	for _, e := range entries {
		if (e.Op == Stored || e.Op == Described) && e.newerThan(c.Metadata[e.Ad.Context]) {
			c.Metadata[e.Ad.Context] = e
		}
		switch {
		case e.Op == Read && e.Position.Seen > reset:
			c.Ads[e.Ad.ID] = e.Ad
			if p, ok := c.Positions[e.Ad.ID]; !ok || e.Position.Compare(p) < 0 {
				c.Positions[e.Ad.ID] = e.Position
			}
		case e.Op == Waived, e.Op == Requeued && broken != "requeue cancels a waiver":
			if e.newerThan(decisions[e.Ad.ID]) {
				decisions[e.Ad.ID] = e
			}
		case e.Op == Stored && !c.Killed[e.Name]:
			c.Items[e.Name] = e
		case e.Op == Adopted && !c.Killed[e.Item] && e.Item.Segment.Born > forgotten:
			if _, known := c.Items[e.Item]; !known { // the Stored entry takes precedence, in whatever order they come
				e.Name, e.Time = e.Item, e.StoredAt
				c.Items[e.Name] = e
			}
		}
	}
	for id, e := range decisions {
		if e.Op == Waived && (e.Time > reset || broken == "reset cancels a waiver") {
			c.Waived[id] = true
		}
	}
	return c
}

func (c Chain) adIDs() []AdID { return slices.Sorted(maps.Keys(c.Ads)) }

// Newest returns the newest advertisement of a context that is, or is not, a removal. It returns 0 if there is none.
// Of several at the same position, it returns the lowest ID.
func (c Chain) Newest(context int, removal bool) (newest AdID) {
	for id, ad := range c.Ads {
		if ad.Context != context || (ad.Kind == Remove) != removal {
			continue
		}
		if newest == 0 || cmp.Or(c.Positions[id].Compare(c.Positions[newest]), cmp.Compare(newest, id)) > 0 {
			newest = id
		}
	}
	return newest
}

// RemovedAfter reports whether a context has a removal above the given position.
func (c Chain) RemovedAfter(context int, p Position) bool {
	removal := c.Newest(context, true)
	return removal != 0 && c.Positions[removal].Compare(p) > 0
}

// PositionOf returns the position of an item. Its advertisement can be unread, after an adoption, a reset or a conversion.
// A removal then follows it only if that walk started later than the item's own, because it would otherwise have passed
// the item first.
func (c Chain) PositionOf(item Entry) Position {
	p, ok := c.Positions[item.Ad.ID]
	if item.Migrated() {
		p, ok = c.migratedPosition(item)
	}
	if ok {
		return p
	}
	return Position{Seen: item.Position.Seen}
}

// Misplaced returns Read entries that correct the advertisements that are not below their successors, because they were first seen
// as a stale head. The reader does no other work until there are none.
func (c Chain) Misplaced() (work []Entry) {
	for _, id := range c.adIDs() {
		if previous, ok := c.Ads[c.Ads[id].Previous]; ok && c.Positions[previous.ID].Compare(c.Positions[id]) >= 0 {
			work = append(work, Entry{Op: Read, Ad: previous, Position: c.Positions[id].previous()})
		}
	}
	return work
}

// A Cursor is an unread advertisement at which a walk has stopped, and the position that the walk would give it.
type Cursor struct {
	Ad       AdID
	Position Position
}

// EndsWalk reports whether a walk that arrives at an advertisement has no need to read it.
func (c Chain) EndsWalk(id AdID) bool {
	_, read := c.Ads[id]
	return read || id == 0 || c.Floor[id]
}

// Cursors returns the places at which walks have stopped. An advertisement appears once for each of its successors.
func (c Chain) Cursors() (cursors []Cursor) {
	for _, id := range c.adIDs() {
		if previous := c.Ads[id].Previous; !c.EndsWalk(previous) {
			cursors = append(cursors, Cursor{previous, c.Positions[id].previous()})
		}
	}
	return cursors
}

// Unstored returns Stored entries for the additions that are not waived, that no removal follows, and of which no member has an item.
// The argument lists the items that no member has, and may be nil.
func (c Chain) Unstored(missing map[Name]bool) (work []Entry) {
	stored := map[AdID]bool{}
	for name, item := range c.Items {
		switch {
		case missing[name]:
		case !item.Migrated():
			stored[item.Ad.ID] = true
		case broken != "migrated content is not stored again":
			for id, ad := range c.Ads {
				stored[id] = stored[id] || c.Contains(item, ad)
			}
		}
	}
	for _, id := range c.adIDs() {
		waived := c.Waived[id] && broken != "waived content is not stored"
		if ad := c.Ads[id]; ad.Kind == Add && !stored[id] && !waived && !c.RemovedAfter(ad.Context, c.Positions[id]) {
			work = append(work, Entry{Op: Stored, Ad: ad, Position: c.Positions[id], Metadata: c.Newest(ad.Context, false)})
		}
	}
	return work
}

// Outdated returns Described entries for the contexts whose metadata is not that of their newest advertisement. A context appears
// once for each of its items.
func (c Chain) Outdated() (work []Entry) {
	for _, name := range names(c.Items) {
		ad := c.Items[name].Ad
		if want := c.Newest(ad.Context, false); want != 0 && want != c.Metadata[ad.Context].Metadata {
			work = append(work, Entry{Op: Described, Ad: ad, Metadata: want})
		}
	}
	return work
}

// Removed returns Killed entries for the items that a removal follows.
func (c Chain) Removed() (work []Entry) {
	for _, name := range names(c.Items) {
		if item := c.Items[name]; c.RemovedAfter(item.Ad.Context, c.PositionOf(item)) {
			work = append(work, Entry{Op: Killed, Item: name})
		}
	}
	return work
}
