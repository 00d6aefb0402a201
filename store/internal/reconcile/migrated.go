package reconcile

import (
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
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
//  5. An addition is stored again if the item that may contain it is lost; see Reader.Replace.
//
// The log of a pool can have the ledgers of several old stores. Their positions cannot be compared, so these rules apply to each ledger and
// its items separately.

// findMigratedItem applies the first three rules to an addition that has just been read, has no item, and that no removal follows.
func (t *tx) findMigratedItem(a *factlog.Ad) {
	wasApplied := inheritedOutcome(a) == facts.Applied
	if ledgers := t.ledgersThatApplied(a); len(ledgers) > 0 {
		t.placeMigratedItems(a, ledgers)
		if t.Context(a.Context).HasLostItemFrom(a.Position) {
			if a.Waiver != nil && a.Waiver.Outcome == facts.Applied {
				t.Write(facts.Entry{Op: facts.Requeued, Ad: a.ID})
			}
			return
		}
		// An import or a copy may have come without outcomes, so only a refill shows that the item has this addition. That needs the
		// item's postings. If only other members have those, the addition is stored a second time.
		if isLocal := t.migratedItemOf(a) != 0; isLocal || t.hasMigratedItem(a) && (wasApplied || a.Waiver != nil) {
			a.SetRefilling(isLocal && (t.Head.Refill || !wasApplied && a.Waiver == nil))
			if wasApplied && a.Waiver == nil {
				t.Write(facts.Entry{Op: facts.Waived, Ad: a.ID, Outcome: facts.Applied})
			}
			return
		}
	}
	c := t.Context(a.Context)
	switch {
	case a.Waiver != nil && a.Waiver.Outcome == facts.Applied: // a misplaced removal has killed the item since the last walk
		t.Write(facts.Entry{Op: facts.Requeued, Ad: a.ID})
	case !wasApplied || a.Waiver != nil || a.WasVerified || a.Inherited.Time < t.Head.Cancelled:
	case t.Head.Ledgers.Len() > 1 && c.Items() > 0: // the item may be that of a store that had the same multihashes from an older addition
	case c.Removal().IsZero(): // otherwise a walk from a stale head may have killed the item
		t.Write(facts.Entry{Op: facts.Waived, Ad: a.ID, Outcome: facts.Deleted})
	}
}

// spareMigratedItems applies the fourth rule to a removal that has just been read.
func (t *tx) spareMigratedItems(removal *factlog.Ad) {
	for ledger := range t.Head.Ledgers.All() {
		if e := removal.InheritedFrom(ledger); e != nil {
			t.placeMigratedFrom(removal, e.Position)
		}
	}
}

// hasLateConversion reports whether another owner's entries include new ones from a conversion, although walks have been read. Those walks
// have not placed the new items, and have ended at a floor whose removals the late store may have missed. The chain must be read again.
func (t *tx) hasLateConversion(entries []facts.Entry) bool {
	return t.Head.Ads > 0 && t.MayWrite() && slices.ContainsFunc(entries, func(e facts.Entry) bool {
		isConverted := e.Op == facts.Inherited || e.Op == facts.Stored && e.Migrated
		return isConverted && !t.HasApplied(segment.Lengths{e.Name.Segment: e.Name.N})
	})
}

// noteStart is called for an advertisement that has just been read. A walk reaches the start of a converted chain if its ledgers have no
// common floor. No part of the height is inherited then.
func (t *tx) noteStart(a *factlog.Ad) {
	if a.Previous.IsZero() && t.Head.Ledgers.Len() > 1 {
		t.Head.Reading.InheritedHeight = 0
	}
}

func inheritedOutcome(a *factlog.Ad) facts.Outcome {
	if a.Inherited == nil {
		return facts.Unknown
	}
	return a.Inherited.Outcome
}

// inheritedPosition returns an advertisement's position in the first ledger that has it. The advertisements that all ledgers have, such as
// those in the floor, can therefore be compared.
func (t *tx) inheritedPosition(a *factlog.Ad) facts.Position {
	for ledger := range t.Head.Ledgers.All() {
		if e := a.InheritedFrom(ledger); e != nil {
			return e.Position
		}
	}
	return facts.Position{}
}

// wasAppliedBeforeMigration reports whether an advertisement that has been read may have had its effect in a store of an older format.
func (t *tx) wasAppliedBeforeMigration(a *factlog.Ad) bool { return len(t.ledgersThatApplied(a)) > 0 }

// ledgersThatApplied returns the ledgers of the old stores in which an advertisement that has been read may have had its effect. An import
// or a copy can have given it to them without an outcome.
func (t *tx) ledgersThatApplied(a *factlog.Ad) (ledgers []rows.LedgerID) {
	outcome := inheritedOutcome(a)
	for ledger, checkpoint := range t.Head.Ledgers.All() {
		hasApplied := false
		switch e := a.InheritedFrom(ledger); {
		case outcome == facts.Unknown || outcome == facts.Excluded:
			hasApplied = t.isAtOrBelow(a, checkpoint) || t.wasImported(a)
		case e != nil && e.Outcome != facts.Unknown:
			hasApplied = e.Outcome == facts.Applied
		case outcome == facts.Applied: // this store may have copied it from the one that has applied it
			hasApplied = t.isAtOrBelow(a, checkpoint)
		}
		if hasApplied {
			ledgers = append(ledgers, ledger)
		}
	}
	return ledgers
}

// isAtOrBelow reports whether a walk has read the checkpoint of a ledger, at or above an advertisement.
func (t *tx) isAtOrBelow(a *factlog.Ad, checkpoint facts.AdID) bool {
	if checkpoint.IsZero() {
		return false
	}
	top := t.Ad(checkpoint)
	return top.Read && !top.Position.Before(a.Position)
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
func (t *tx) placeMigratedItems(a *factlog.Ad, ledgers []rows.LedgerID) {
	for _, ledger := range ledgers {
		from := ledger.Position(0)
		if e := a.InheritedFrom(ledger); e != nil {
			from = e.Position
		}
		t.placeMigratedFrom(a, from)
	}
	if t.hasMigratedItem(a) {
		return
	}
	for _, ledger := range ledgers {
		t.placeMigratedFrom(a, ledger.Position(0)) // the positions of a copied range need not fit those of its outcomes
	}
}

// placeMigratedFrom gives an advertisement's position to the items of its context that are at or above a position in one ledger.
func (t *tx) placeMigratedFrom(a *factlog.Ad, from facts.Position) {
	c := t.Context(a.Context)
	c.RefileMigratedItems()
	for item := c.UnplacedItemFrom(from); item != nil && !t.Failed(); item = c.UnplacedItemFrom(from) {
		t.Write(facts.Entry{Op: facts.Read, Ad: item.ID, Kind: facts.Neutral, Position: a.Position})
	}
}

// hasMigratedItem reports whether the log has a migrated item that may contain an addition. Other items can lie between the two, because a
// record also spans the additions that the old store had skipped or rejected.
func (t *tx) hasMigratedItem(a *factlog.Ad) bool {
	_, found := t.Context(a.Context).MigratedItemFrom(a.Position)
	return found
}

// migratedItemOf returns the record ID of that item, to which a refill of the addition goes. It returns 0 if this store does not have it.
func (t *tx) migratedItemOf(a *factlog.Ad) uint64 {
	record, _ := t.Context(a.Context).MigratedItemFrom(a.Position)
	return record
}
