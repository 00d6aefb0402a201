package reconcile

// This file compares the log with what the members of a pool have. The caller supplies that, as pages of items or as lengths.

import (
	"context"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/factlog"
)

// Adopt writes what a member's items show, but the log does not: that items exist, that others have been killed, and their descriptions and
// subjects. No item moves, or changes its name. The member may be this store.
//
// That matters only after entries have been lost with all of their owners. It is safe at any time, but writes needless entries unless the
// log has first got all that the other owners have.
func (r *Reader) Adopt(ctx context.Context, publisher peer.ID, page *facts.ItemPage) error {
	if err := r.Logs.CheckPage(page); err != nil {
		return err
	}
	err := r.inSteps(ctx, "adopt the items of", publisher, adoptItems(page))
	if err != nil {
		return err
	}
	return r.inSteps(ctx, "adopt the removals of", publisher, adoptKills(page))
}

// inSteps runs step as a transaction until it reports that it is done.
func (r *Reader) inSteps(ctx context.Context, operation string, publisher peer.ID, step func(*tx) (done bool)) error {
	for done := false; !done; {
		err := r.update(operation, publisher, func(t *tx) error {
			done = step(t)
			return ctx.Err()
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// adoptItems returns the steps that handle what a page lists.
func adoptItems(page *facts.ItemPage) func(*tx) bool {
	items := page.Items
	return func(t *tx) bool {
		t.Observe(page.Clock)
		n := min(len(items), t.StepSize())
		for i := range n {
			t.adopt(&items[i])
		}
		items = items[n:]
		if len(items) > 0 {
			return false
		}
		for _, e := range page.Subjects {
			if !t.HasSubject(&e) {
				t.Write(e)
			}
		}
		t.mergeDisplaced()
		return true
	}
}

func (t *tx) adopt(item *facts.Item) {
	stored := &item.Stored
	switch t.StateOf(stored.Name) {
	case factlog.ItemVoid:
		return
	case factlog.ItemKilled:
		t.Write(facts.Entry{Op: facts.Killed, Item: stored.Name}) // the first such entry may be lost
		return
	case factlog.ItemUnknown:
		if stored.Migrated && t.Head.Ads > 0 {
			t.readAgain() // as for hasLateConversion
		}
		t.Write(facts.Entry{
			Op: facts.Adopted, Item: stored.Name, StoredAt: stored.Time,
			Ad: stored.Ad, Context: stored.Context, Position: stored.Position, Multihashes: stored.Multihashes, Migrated: stored.Migrated,
		})
	case factlog.ItemAlive:
	}
	if logged := t.Context(stored.Context).Description(); logged == nil || logged.Version().Compare(item.Description) < 0 {
		// The source is unknown, so the context is outdated as soon as a walk has read one of its advertisements.
		t.Write(facts.Entry{Op: facts.Described, Ad: stored.Ad, Context: stored.Context, Position: stored.Position, Body: &item.Body})
	}
}

// adoptKills returns the steps that kill the log's items that a page omits.
func adoptKills(page *facts.ItemPage) func(*tx) bool {
	after := page.After
	return func(t *tx) bool {
		var live []*facts.Entry
		live, after = t.LiveItemsAfter(page.Segment, after)
		for _, e := range live {
			if e.Name.N <= page.Through && page.Find(e.Name.N) == nil {
				t.Write(facts.Entry{Op: facts.Killed, Item: e.Name})
			}
		}
		return after == 0 || after >= page.Through
	}
}

// Replace makes the reader store those additions again whose newest item no member has. available has the highest segment.Holding.Have of
// each segment in the pool. The lost items stay in the log until KillDuplicates finds that their successors have all replicas.
//
// A lost migrated item makes the reader walk the whole chain once. It stays until its context is removed, because it may have had more.
// Replace has no effect on another item whose advertisement no walk has read, so the caller must repeat it while reports show such
// items.
func (r *Reader) Replace(ctx context.Context, publisher peer.ID, available segment.Lengths) error {
	for _, s := range r.Logs.Segments(publisher) {
		if s.Live.Last <= available[s.ID] {
			continue
		}
		after, last := available[s.ID], available[s.ID]
		err := r.inSteps(ctx, "replace the lost items of", publisher, func(t *tx) bool {
			var live []*facts.Entry
			live, after = t.LiveItemsAfter(s.ID, after)
			for _, e := range live {
				last = e.Name.N
				a := t.Ad(e.Ad)
				if t.Failed() {
					return true
				}
				switch newest := a.Items[len(a.Items)-1]; {
				case newest.Name != e.Name || newest.Record != 0:
				case a.Waiver != nil && a.Waiver.Time > newest.Time: // an earlier attempt to store it again has been given up
				case !e.Migrated:
					a.Replace()
				case !a.IsLost(): // only the chain can tell which additions it had
					a.SetLost()
					t.Head.Reading.NeedsReset = true
				}
			}
			if after == 0 {
				t.NoteLastLive(s.ID, last)
			}
			return after == 0
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Superseded returns the segments that have live items beyond available, if all of those have been stored again. The values are those of
// available.
func (r *Reader) Superseded(ctx context.Context, publisher peer.ID, available segment.Lengths) (segment.Lengths, error) {
	superseded := make(segment.Lengths)
	for _, s := range r.Logs.Segments(publisher) {
		if s.Live.Last <= max(available[s.ID], s.Have) {
			continue
		}
		after, isSuperseded := available[s.ID], true
		err := r.inSteps(ctx, "examine the lost items of", publisher, func(t *tx) bool {
			var live []*facts.Entry
			live, after = t.LiveItemsAfter(s.ID, after)
			isSuperseded = !slices.ContainsFunc(live, func(e *facts.Entry) bool {
				items := t.Ad(e.Ad).Items
				return t.Failed() || e.Migrated || items[len(items)-1].Name == e.Name
			})
			return after == 0 || !isSuperseded
		})
		if err != nil {
			return nil, err
		}
		if isSuperseded {
			superseded[s.ID] = available[s.ID]
		}
	}
	return superseded, nil
}

// KillDuplicates kills the items of an addition that are older than one whose name is in replicated. That must have only names that have
// all of their replicas (rule 4). Two readers can therefore not kill each other's items.
func (r *Reader) KillDuplicates(ctx context.Context, publisher peer.ID, replicated segment.Lengths) error {
	var after facts.AdID
	return r.inSteps(ctx, "kill the duplicates of", publisher, func(t *tx) bool {
		page := t.DuplicatedAfter(after)
		for _, a := range page {
			after = a.ID
			hasSuccessor := false
			for _, item := range slices.Backward(slices.Clone(a.Items)) {
				if hasSuccessor {
					t.Write(facts.Entry{Op: facts.Killed, Item: item.Name})
				}
				hasSuccessor = hasSuccessor || item.Name.N <= replicated[item.Name.Segment]
			}
		}
		return len(page) < t.StepSize()
	})
}
