package apply

import (
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Plan describes the work that remains to apply an ad. A change of role, a freeze or unfreeze, or a removal can
// invalidate a plan. Put or Commit then returns ErrFrozen, ErrTaken or ErrConflict, and the caller must restart
// the ad with Begin.
type Plan struct {
	// Effect is the effect to pass to Commit, after the caller has added the ad's ProviderUpdate. If Effect.Kind is
	// EffectContent, the caller must first put the ad's multihashes.
	Effect records.Effect
	// Cursor is the resume point that an earlier attempt at this ad last stored with PutTo. The multihashes up to that
	// point are already stored. If Cursor is nil, all multihashes must be put.
	Cursor []byte
	// Passed is true if there is nothing to do. Either the publisher's checkpoint (progress mark) already covers the
	// ad, or the ad got its position before the publisher's progress was reset.
	Passed bool
	// KnownFrom is set if the store has already applied the same ad in another publisher's chain, and is the ID of that
	// publisher. Otherwise it is empty.
	KnownFrom peer.ID
}

// Plan returns the work that remains for an ad. normalEffect is the effect that the ad asks for; the plan may reduce
// it. Set reprocessing to true if the ad came from AgainBacklog. Plan must be called before the first Put.
func (w *AdWriter) Plan(normalEffect records.EffectKind, reprocessing bool) (p Plan, err error) {
	if w.prepared {
		return p, errEnded
	}
	if err := w.enter(); err != nil {
		return p, err
	}
	defer w.s.Exit()
	if err := records.CheckRecord(w.ad); err != nil {
		return p, err
	}
	err = w.s.Read(func(t *state.Tx) (err error) {
		p, err = w.plan(t, normalEffect, reprocessing)
		return err
	})
	if err != nil {
		return p, fmt.Errorf("plan ad %s: %w", w.ad.Ad, err)
	}
	w.dependsOn = p.KnownFrom
	return p, nil
}

func (w *AdWriter) plan(t *state.Tx, kind records.EffectKind, reprocessing bool) (Plan, error) {
	ad := w.ad
	if !reprocessing && t.Progress(ad.Publisher).Passed(ad.Pos) {
		return Plan{Passed: true}, nil
	}
	takes := roles.TakesWithin(t, ad.Publisher, ad.Pos, reprocessing)
	p := Plan{Effect: records.Effect{Kind: kind, Verdict: rows.Applied, HeldOnly: !takes}}
	if kind != records.EffectContent {
		return p, nil
	}
	_, rec, err := records.Record(t, ad.Provider, ad.ContextID)
	if err != nil {
		return p, err
	}
	if ad.Pos <= rec.SeenList.Of(ad.Publisher).Removed {
		p.Effect.Kind, p.Effect.Verdict = records.EffectNone, rows.Superseded
		return p, nil
	}
	if !reprocessing {
		by, known, err := chains.AppliedBy(t, ad.Ad, ad.Provider, ad.ContextID)
		if err != nil {
			return p, err
		}
		if known && by != ad.Publisher {
			p.Effect.Kind, p.KnownFrom = records.EffectNone, by
			return p, nil
		}
	}
	if borrows, err := w.borrows(t, reprocessing); err != nil || borrows {
		// The store may get older content of the same record later, so it keeps the metadata even without content.
		verdict, reason := exchange.OutcomeBorrowed.Verdict()
		return Plan{Effect: records.Effect{Kind: records.EffectMetadata, Verdict: rows.Verdict(verdict), Reason: reason}}, err
	}
	if !takes {
		p.Effect.Kind, p.Effect.Verdict = records.EffectMetadata, rows.SkippedFrozen
		return p, nil
	}
	p.Cursor, err = resume(t, w)
	return p, err
}

// borrows reports whether the store leaves the ad's content to a previous owner.
func (w *AdWriter) borrows(t *state.Tx, reprocessing bool) (bool, error) {
	pub, pos := w.ad.Publisher, w.ad.Pos
	if !t.Publisher(pub).Assignment.Borrows(pos) || !t.Takes(pub) || roles.Fetches(t, pub, pos, reprocessing) {
		return false, nil
	}
	entry, known, err := chains.LedgerEntry(t, pub, w.ad.Ad)
	return !known || entry.Verdict != rows.Applied, err
}
