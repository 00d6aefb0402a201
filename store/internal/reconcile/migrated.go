package reconcile

import (
	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// A migrated item was a record in an older format. It has no CID, only the position that the old store gave its newest addition. That is
// below all walks, so every removal that is read follows it. That is right for a new removal, and for one that was hidden in a gap. An
// old removal must not kill what was added after it, but a walk passes those additions first:
//
//  1. When a walk reads an addition that the old store had applied, the migrated items of its context that are not older get the
//     addition's position. A Read entry for the item's synthetic ID gives it that position, until the next Reset.
//  2. The addition is then waived as applied, so it is not stored a second time. A refill goes to the migrated item.
//  3. If there is no such item, the old store has deleted the content. As in that store, only a resync brings it back.
//  4. A walk from a stale head, or along another branch, does not pass those additions. A removal that the old store knew therefore gives
//     its own position to the items that are newer in the old order.

// findMigratedItem applies the first three rules to an addition that has just been read, has no item, and that no removal follows.
func (t *tx) findMigratedItem(a *factlog.Ad) {
	wasApplied := inheritedOutcome(a) == facts.Applied
	if wasApplied || t.mayHaveBeenLoaded(a) {
		t.placeMigratedItems(a)
		if t.migratedItemOf(a) != 0 {
			// An import or a copy may have come without outcomes, so only a refill shows that the item has this addition.
			a.SetRefilling(t.Head.Refill || !wasApplied && a.Waiver == nil)
			if wasApplied && a.Waiver == nil {
				t.Write(facts.Entry{Op: facts.Waived, Ad: a.ID, Outcome: facts.Applied})
			}
			return
		}
	}
	switch {
	case a.Waiver != nil && a.Waiver.Outcome == facts.Applied: // a misplaced removal has killed the item since the last walk
		t.Write(facts.Entry{Op: facts.Requeued, Ad: a.ID})
	case !wasApplied || a.Waiver != nil || a.WasVerified || a.Inherited.Time < t.Head.Cancelled:
	case t.Context(a.Context).Removal().IsZero(): // otherwise a walk from a stale head may have killed the item
		t.Write(facts.Entry{Op: facts.Waived, Ad: a.ID, Outcome: facts.Deleted})
	}
}

// spareMigratedItems applies the fourth rule to a removal that has just been read.
func (t *tx) spareMigratedItems(removal *factlog.Ad) {
	if removal.Inherited != nil {
		t.placeMigratedFrom(removal, removal.Inherited.Position)
	}
}

func inheritedOutcome(a *factlog.Ad) facts.Outcome {
	if a.Inherited == nil {
		return facts.Unknown
	}
	return a.Inherited.Outcome
}

// wasAppliedBeforeMigration reports whether an advertisement that has been read may have had its effect in a store of an older format.
func (t *tx) wasAppliedBeforeMigration(a *factlog.Ad) bool {
	return inheritedOutcome(a) == facts.Applied || t.mayHaveBeenLoaded(a)
}

// mayHaveBeenLoaded reports whether an import or a copy may have given the old store the effect of an advertisement that has been read.
func (t *tx) mayHaveBeenLoaded(a *factlog.Ad) bool {
	if outcome := inheritedOutcome(a); !t.Head.IsConverted || outcome != facts.Unknown && outcome != facts.Excluded {
		return false
	}
	return t.isBelowInheritedCheckpoint(a) || t.wasImported(a)
}

func (t *tx) isBelowInheritedCheckpoint(a *factlog.Ad) bool {
	if t.Head.Inherited.IsZero() {
		return false
	}
	checkpoint := t.Ad(t.Head.Inherited)
	return checkpoint.Read && !checkpoint.Position.Before(a.Position)
}

// wasImported reports whether an import has listed an advertisement as applied. Unlike the checkpoint, that also works after a fork.
func (t *tx) wasImported(a *factlog.Ad) bool {
	number, err := t.Rows.Number(rows.Imported)
	if err != nil || number == 0 {
		t.Fail(err)
		return false
	}
	isListed, err := t.Rows.Has(rows.AdKey(number, a.ID))
	t.Fail(err)
	return isListed
}

// isInheritedBacklog reports whether only the old store has read an advertisement. A stale head must not complete the chain up to it.
func (t *tx) isInheritedBacklog(ad cid.Cid) bool {
	if !t.Head.IsConverted {
		return false
	}
	a := t.Ad(t.id(ad))
	return !a.EndsWalk() && a.Link().IsZero()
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
	c := t.Context(a.Context)
	c.RefileMigratedItems()
	for !t.Failed() {
		item := c.ItemFrom(from)
		if item == nil || item.Read || !item.Items[0].Migrated {
			return
		}
		t.Write(facts.Entry{Op: facts.Read, Ad: item.ID, Kind: facts.Neutral, Position: a.Position})
	}
}

// migratedItemOf returns the record ID of the migrated item that a refill of an addition goes to, or 0 if there is none. Other items can
// lie between the two, because a record also spans the additions that the old store had skipped or rejected.
func (t *tx) migratedItemOf(a *factlog.Ad) uint64 {
	return t.Context(a.Context).MigratedItemFrom(a.Position)
}
