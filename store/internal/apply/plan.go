package apply

import (
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/roles"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Plan is the work that is left of an ad. A plan holds until a role, the latch or a removal
// changes. Then Put or Commit fails with ErrFrozen, ErrTaken or ErrConflict, and the caller has
// to begin the ad again.
type Plan struct {
	// Effect is the one to commit. The caller adds the ad's ProviderUpdate. If the Kind is
	// EffectContent, the caller has to put the ad's multihashes first.
	Effect records.Effect
	// Cursor is that of the last PutTo of an earlier attempt, whose multihashes are here;
	// nil: all have to be put.
	Cursor []byte
	// Passed is true if nothing is left to do: the store does not wait for the ad any more.
	Passed bool
	// KnownFrom is the publisher in whose chain the store has applied this very ad; empty:
	// none.
	KnownFrom peer.ID
}

// Plan tells what is left to do of an ad whose effect would be kind. again is true for an ad
// of AgainBacklog. The caller calls Plan before the first Put.
func (w *AdWriter) Plan(kind records.EffectKind, again bool) (p Plan, err error) {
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
		p, err = w.plan(t, kind, again)
		return err
	})
	if err != nil {
		return p, fmt.Errorf("plan ad %s: %w", w.ad.Ad, err)
	}
	w.leansOn = p.KnownFrom
	return p, nil
}

func (w *AdWriter) plan(t *state.Tx, kind records.EffectKind, again bool) (Plan, error) {
	ad := w.ad
	if !again && t.Progress(ad.Publisher).Passed(ad.Pos) {
		return Plan{Passed: true}, nil
	}
	takes := roles.TakesWithin(t, ad.Publisher, ad.Pos, again)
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
	if !again {
		by, known, err := chains.AppliedBy(t, ad.Ad, ad.Provider, ad.ContextID)
		if err != nil {
			return p, err
		}
		if known && by != ad.Publisher {
			p.Effect.Kind, p.KnownFrom = records.EffectNone, by
			return p, nil
		}
	}
	if !takes {
		p.Effect.Kind, p.Effect.Verdict = records.EffectMetadata, rows.SkippedFrozen
		return p, nil
	}
	p.Cursor, err = resume(t, w)
	return p, err
}
