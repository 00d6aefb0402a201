package reconcile_test

import (
	"slices"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	model "github.com/signpost-index/signpost/internal/testutil/segmentmodel"
)

// checkFold checks that the model finds no work in the log of a machine that has none, and that its items are what lookups find.
func (w *world) checkFold(m *member, c *source) {
	tr := translator{ads: map[facts.AdID]model.AdID{{}: 0}, contexts: map[facts.ContextKey]int{}}
	isWaived := make(map[model.AdID]bool)
	for _, a := range c.ads {
		isWaived[tr.ad(m.s.KeySecret.AdID(a.CID))] = c.waived[a]
	}
	fold := model.Fold(tr.translate(m.export(c)), model.Time(m.head(c.chain).Forgotten))

	cursors := slices.DeleteFunc(fold.Cursors(), func(cursor model.Cursor) bool { return isWaived[cursor.Ad] })
	outdated := slices.DeleteFunc(fold.Outdated(), func(e model.Entry) bool {
		isEcho := fold.Positions[e.Metadata] == fold.Positions[fold.Metadata[e.Ad.Context].Metadata]
		return isWaived[e.Metadata] || isEcho
	})
	if work := slices.Concat(fold.Misplaced(), fold.Unstored(nil), fold.Removed(), outdated); len(work) > 0 || len(cursors) > 0 {
		w.t.Fatalf("the model finds the work %+v and the cursors %v", work, cursors)
	}
	hasItem := make(map[model.AdID]bool)
	for _, item := range fold.Items {
		hasItem[item.Ad.ID] = true
	}
	for _, a := range c.ads {
		if want := hasItem[tr.ad(m.s.KeySecret.AdID(a.CID))]; w.isFound(a) != want {
			w.t.Fatalf("lookups find %s: %t, but the log has an item: %t", a, !want, want)
		}
	}
}

// translator converts entries to those of the model. It numbers advertisements and contexts in the order of their first use.
type translator struct {
	ads      map[facts.AdID]model.AdID
	contexts map[facts.ContextKey]int
}

func (tr translator) ad(id facts.AdID) model.AdID {
	if _, ok := tr.ads[id]; !ok {
		tr.ads[id] = model.AdID(len(tr.ads))
	}
	return tr.ads[id]
}

func (tr translator) context(key facts.ContextKey) int {
	if _, ok := tr.contexts[key]; !ok {
		tr.contexts[key] = len(tr.contexts)
	}
	return tr.contexts[key]
}

func (tr translator) translate(entries []facts.Entry) (out []model.Entry) {
	ops := map[facts.Op]model.Op{
		facts.Read: model.Read, facts.Stored: model.Stored, facts.Described: model.Described, facts.Killed: model.Killed,
		facts.Reset: model.Reset, facts.Waived: model.Waived, facts.Requeued: model.Requeued,
	}
	// An advertisement without a context becomes an update of the zero context, which has no items.
	kinds := [facts.NumKinds]model.Kind{model.Update, model.Update, model.Add, model.Update, model.Remove}
	var cancelled segment.Time
	for _, e := range entries {
		if e.Op == facts.Reset && !e.KeepsWaivers {
			cancelled = e.Time
		}
	}
	for _, e := range entries {
		op, ok := ops[e.Op]
		if !ok {
			continue
		}
		if (op == model.Waived || op == model.Requeued) && e.Time > cancelled {
			e.Time += 1 << 60 // the model has no Reset that keeps waivers, so they must seem newer than those
		}
		out = append(out, model.Entry{
			Name: modelName(e.Name), Time: model.Time(e.Time), Op: op, Item: modelName(e.Item), Metadata: tr.ad(e.Source),
			Ad:       model.Ad{ID: tr.ad(e.Ad), Previous: tr.ad(e.Previous), Kind: kinds[e.Kind], Context: tr.context(e.Context)},
			Position: model.Position{Seen: model.Time(e.Position.Seen), Below: int(e.Position.Below)},
		})
	}
	return out
}

func modelName(n segment.Name) model.Name {
	return model.Name{Segment: model.Segment{Born: model.Time(n.Segment.Born), Nonce: int(n.Segment.Nonce)}, N: int(n.N)}
}
