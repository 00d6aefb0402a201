package plan

import (
	"errors"
	"fmt"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// Check returns an error if a view or its plan violates an invariant. The planner itself tolerates an invalid view, because a view
// consists of the reports of other processes. A correct pool never produces an invalid view or plan, so tests and the simulator check
// every plan.
func Check(v View, steps []Step) error {
	if v.Segments {
		return nil // each step is safe in any state
	}
	t := newTally(v)
	if err := t.check(); err != nil {
		return err
	}
	for _, s := range steps {
		if err := t.checkStep(s); err != nil {
			return fmt.Errorf("%s of publisher %s at indexer %s: %w", s.Kind, s.Publisher, s.Indexer, err)
		}
	}
	return nil
}

// check returns an error if an indexer's report is inconsistent, or contradicts the report of another indexer.
func (t *tally) check() error {
	for i := 1; i < len(t.indexers); i++ {
		if id := t.indexers[i].ID; id == t.indexers[i-1].ID {
			return fmt.Errorf("indexer %s is listed twice", id)
		}
	}
	for p, cs := range t.placements {
		for i, c := range cs {
			if i > 0 && c.on == cs[i-1].on {
				return fmt.Errorf("indexer %s has two roles for publisher %s", c.on.ID, p)
			}
			if err := c.check(); err != nil {
				return fmt.Errorf("the role of indexer %s for publisher %s: %w", c.on.ID, p, err)
			}
		}
		if ad, found := holdings.NewChain(partsOf(cs, byIndexer), 0).Cycle(); found {
			return fmt.Errorf("the reports for publisher %s show that advertisement %s precedes itself", p, ad)
		}
	}
	return nil
}

// check returns an error if the ranges of a role are malformed.
func (h Held) check() error {
	isOpen := func(r admin.Range) bool { return r.To == "" }
	isOwner, open := h.Role == admin.RoleOwner, slices.IndexFunc(h.Ranges, isOpen)
	switch {
	case open >= 0 && open < len(h.Ranges)-1:
		return errors.New("a range other than the last one is open")
	case open >= 0 && !isOwner:
		return errors.New("a holder has an open range")
	case len(h.borrowed) > 0 && !isOwner:
		return errors.New("a holder has borrowed a range")
	case slices.ContainsFunc(h.spans, isOpen), slices.ContainsFunc(h.borrowed, isOpen):
		return errors.New("a span or a borrowed range is open")
	}
	return nil
}

// checkStep returns an error if an indexer cannot execute a step.
func (t *tally) checkStep(s Step) error {
	e := t.indexer(s.Indexer)
	switch {
	case e == nil || !e.Reachable:
		return errors.New("the indexer is unreachable")
	case Gives(s.Kind) && !e.acceptsPublishers():
		return errors.New("the indexer accepts no publishers")
	case s.fill == nil || s.fill.SkipsAhead:
		return nil
	case !t.canFill(e, s.Publisher):
		return errors.New("the indexer accepts no ranges")
	case s.fill.Top == "" || slices.Contains(s.fill.Stops, s.fill.Top):
		return errors.New("the range is empty")
	}
	return nil
}

// indexer returns the indexer with the given ID, or nil.
func (t *tally) indexer(id peer.ID) *entry {
	i := slices.IndexFunc(t.indexers, func(e *entry) bool { return e.ID == id })
	if i < 0 {
		return nil
	}
	return t.indexers[i]
}
