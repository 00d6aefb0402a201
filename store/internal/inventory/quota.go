package inventory

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/exchange"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Quota returns the store's disk quota.
func (c Store) Quota() exchange.Quota { return c.s.Quota }

// HasRecord reports whether the store has a record with metadata for a provider and context ID.
func (c Store) HasRecord(provider peer.ID, contextID []byte) (found bool, err error) {
	if err := c.s.Enter(); err != nil {
		return false, err
	}
	defer c.s.Exit()
	err = c.s.Read(func(t *state.Tx) error {
		_, rec, err := records.Record(t, provider, contextID)
		found = rec.Held()
		return err
	})
	return found, err
}

// ApplyUnrecorded removes or updates an existing record and provider. It does not change the publisher's progress. A store
// that is not frozen also remembers the removal of a record that it does not have, because older content may still be pending.
func (c Store) ApplyUnrecorded(u exchange.UnrecordedAd) error {
	ad := records.Ad{
		AdRef:     rows.AdRef{Ad: u.Ad, Pos: rows.Position(u.Pos)},
		Publisher: u.Publisher, Provider: u.Provider, ContextID: u.ContextID, Metadata: u.Metadata,
	}
	if err := records.CheckRecord(ad); err != nil {
		return err
	}
	effect := records.Effect{Kind: records.EffectNone, Verdict: rows.Applied}
	if u.Remove {
		effect.Kind = records.EffectRemove
	} else if len(u.Metadata) > 0 {
		effect.Kind = records.EffectMetadata
	}
	if update := (records.ProviderUpdate{Addrs: u.Addrs}); len(u.Addrs) > 0 && records.CheckUpdate(update) == nil {
		effect.Provider = &update
	}
	return c.s.Change("apply unrecorded ad of", u.Publisher, func(t *state.Tx) error {
		if err := chains.CheckEpoch(t, ad); err != nil {
			return err
		}
		change := &records.Change{Tx: t, Ad: ad, Again: ad.Pos <= t.Progress(ad.Publisher).Mark.Pos}
		if u.Remove {
			spared, err := chains.SpansReflecting(t, ad.Publisher, ad.Pos, u.Passed)
			if err != nil {
				return err
			}
			change.Spared = spared
		}
		if err := change.LoadRecord(records.Written{}); err != nil {
			return err
		}
		held, err := change.OnlyHeld(effect)
		mayGetContent := u.Remove && !t.Committed().Frozen()
		if err == nil && (change.Rec.Held() || mayGetContent) {
			err = change.ChangeRecord(records.Written{}, held)
		}
		if err != nil || held.Provider == nil {
			return err
		}
		return change.Provider(*held.Provider, time.Now())
	})
}

// SetFreezeReason durably replaces the reason for which the store is frozen. It does nothing if the store is not frozen.
func (c Store) SetFreezeReason(why string) error {
	return c.s.Administer("change the reason of the freeze", func() error {
		return c.s.UpdateWithoutPuts(func(t *state.Tx) error {
			if !t.Committed().Frozen() {
				return nil
			}
			since, _ := t.Committed().LastFreeze()
			return t.Freeze(since, rows.CutReason(why))
		})
	})
}
