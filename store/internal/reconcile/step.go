package reconcile

import (
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// loadUnfinished makes the transaction's step continue the work that earlier ones have left.
func (t *tx) loadUnfinished() error {
	t.DirtyContexts(dirtyContextsPerStep)
	return nil
}

// dirtyContextsPerStep is small, because a context is usually dirty only if it needs more than one step.
const dirtyContextsPerStep = 16

// step does a bounded amount of the work that follows from the log, for the advertisements and contexts that the transaction has loaded.
func (t *tx) step() {
	budget := t.StepSize()
	if t.correctPositions(&budget) {
		for i := 0; i < len(t.LoadedContexts()); i++ { // the list can grow
			t.reconcile(t.LoadedContexts()[i], &budget)
		}
	}
	t.Flush()
	if t.Head.Reading.NeedsReset {
		t.readAgain()
	}
	if head := &t.Head; !head.Reading.NeedsHead && head.Queued[rows.Unread]+head.Queued[rows.Unstored] == 0 {
		head.Refill = false
	}
	if t.Head.Queued[rows.Unread]+t.Head.Queued[rows.Misplaced] == 0 {
		t.Head.Reading.IsContested = false
	}
	t.advanceCheckpoint()
	if t.afterStep != nil {
		t.afterStep()
	}
}

// correctPositions moves advertisements below their successors, and reports whether all are there. Until then, a removal may seem to
// follow an item that is in fact newer, so the reader does nothing else (rule 2).
func (t *tx) correctPositions(budget *int) (done bool) {
	isMisplaced := func(a *factlog.Ad) bool { return a.Read && !a.Link().IsZero() }
	queued := t.Head.Queued[rows.Misplaced]
	tops := t.Queue(rows.Misplaced, factlog.Page{NewestFirst: true, Limit: *budget})
	isComplete := uint64(len(tops)) == queued
	for _, a := range t.Loaded() {
		if isMisplaced(a) {
			tops = append(tops, a)
		}
	}
	// A correction would neither reach the positions of migrated items, which are copies, nor bring back the addresses that have lost.
	if len(tops) > 0 && (t.Head.IsConverted || t.Head.Reading.IsContested) {
		t.readAgain()
		return false
	}
	for _, a := range tops {
		for ; isMisplaced(a) && !t.Failed(); a = t.Ad(a.Previous) {
			if *budget == 0 {
				return false
			}
			*budget--
			t.Write(facts.Entry{Op: facts.Read, Ad: a.ID, Previous: a.Previous, Kind: a.Kind, Context: a.Context, Position: a.Link()})
		}
	}
	return isComplete
}

// reconcile kills the items of a context that a removal follows, and corrects the metadata of the others.
func (t *tx) reconcile(c *factlog.Context, budget *int) {
	for ; c.HasRemovedItem() && !t.Failed(); *budget-- {
		if *budget == 0 {
			return
		}
		item, _ := c.OldestItem()
		t.Write(facts.Entry{Op: facts.Killed, Item: item})
	}
	newest := c.Outdated()
	if newest.IsZero() {
		return
	}
	if a := t.Ad(newest); a.Body != nil {
		t.Write(facts.Entry{Op: facts.Described, Ad: a.ID, Context: c.Key, Position: a.Position, Source: a.ID, Body: metadataOf(a.Body)})
	}
}

// metadataOf returns the part of a body that describes its context.
func metadataOf(body *facts.Body) *facts.Body {
	return &facts.Body{Provider: body.Provider, ContextID: body.ContextID, Metadata: body.Metadata}
}

// readAgain makes the reader walk the whole chain again, without undoing what an operator has decided.
func (t *tx) readAgain() {
	t.Write(facts.Entry{Op: facts.Reset, KeepsWaivers: true})
	t.Head.Reading.NeedsReset = false
}
