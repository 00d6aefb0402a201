package reconcile

import (
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/factlog"
)

// A migrated item was a record in an older format. It has no CID, only the position that the old store gave its newest addition. That is
// below all walks, so every removal that is read follows it. That is right for a new removal, and for one that was hidden in a gap. An
// old removal must not kill what was added after it, but a walk passes those additions first:
//
//  1. When a walk reads an addition that the old store had applied, the migrated items of its context that are not older get the
//     addition's position. A Read entry for the item's synthetic ID gives it that position, until the next Reset.
//  2. The addition is then waived as applied, so it is not stored a second time. A refill goes to the migrated item.

// findMigratedItem applies these rules to an addition that has just been read, has no item, and that no removal follows.
func (t *tx) findMigratedItem(a *factlog.Ad) {
	wasApplied := a.Inherited != nil && a.Inherited.Outcome == facts.Applied
	if wasApplied || a.Inherited == nil && t.isBelowInheritedCheckpoint(a) {
		t.placeMigratedItems(a)
		if t.migratedItemOf(a) != 0 {
			// An import or a copy may have come without outcomes, so only a refill shows that the item has this addition.
			a.SetRefilling(t.Head.Refill || !wasApplied)
			if wasApplied && a.Waiver == nil {
				t.Write(facts.Entry{Op: facts.Waived, Ad: a.ID, Outcome: facts.Applied})
			}
			return
		}
	}
	if a.Waiver != nil && a.Waiver.Outcome == facts.Applied { // a misplaced removal has killed the item since the last walk
		t.Write(facts.Entry{Op: facts.Requeued, Ad: a.ID})
	}
}

func (t *tx) isBelowInheritedCheckpoint(a *factlog.Ad) bool {
	if t.Head.Inherited.IsZero() {
		return false
	}
	checkpoint := t.Ad(t.Head.Inherited)
	return checkpoint.Read && !checkpoint.Position.Before(a.Position)
}

// placeMigratedItems gives an addition's position to the migrated items that may contain it. Each item is placed once in a walk, and a
// context has at most one for each of its additions, so this takes constant time on average.
func (t *tx) placeMigratedItems(a *factlog.Ad) {
	var from facts.Position
	if a.Inherited != nil {
		from = a.Inherited.Position
	}
	t.placeMigratedFrom(a, from)
	if t.migratedItemOf(a) == 0 {
		t.placeMigratedFrom(a, facts.Position{}) // the positions of a copied range need not fit those of its outcomes
	}
}

func (t *tx) placeMigratedFrom(a *factlog.Ad, from facts.Position) {
	for c := t.Context(a.Context); !t.Failed(); {
		item := c.ItemFrom(from)
		if item == nil || item.Read || !item.Items[0].Migrated {
			return
		}
		t.Write(facts.Entry{Op: facts.Read, Ad: item.ID, Kind: facts.Neutral, Position: a.Position})
	}
}

// migratedItemOf returns the record ID of the migrated item that a refill of an addition goes to, or 0 if there is none.
func (t *tx) migratedItemOf(a *factlog.Ad) uint64 {
	if item := t.Context(a.Context).ItemFrom(a.Position); item != nil && item.Items[0].Migrated {
		return item.Items[0].Record
	}
	return 0
}
