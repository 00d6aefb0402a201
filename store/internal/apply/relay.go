package apply

import (
	"errors"
	"fmt"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Relay adds multihashes to a relayed record and replaces its metadata. It implements store.Store.Relay.
func Relay(s *state.State, provider peer.ID, contextID, metadata []byte, mhs []multihash.Multihash) (seq engine.Seq, err error) {
	if err := s.EnterWrite(); err != nil {
		return 0, err
	}
	defer s.Exit()
	w := &AdWriter{s: s, ad: records.RelayedAd(provider, contextID, metadata)}
	if err := errors.Join(records.CheckRecord(w.ad), records.CheckMultihashes(mhs)); err != nil {
		return 0, err
	}
	if seq, err = w.relay(mhs); err != nil && !errors.Is(err, engine.ErrFrozen) {
		err = fmt.Errorf("relay %d multihashes of %s: %w", len(mhs), provider, err)
	}
	return seq, err
}

func (w *AdWriter) relay(mhs []multihash.Multihash) (engine.Seq, error) {
	added := 0.0
	if len(mhs) > 0 {
		var rec rows.Record
		err := w.s.Read(func(t *state.Tx) (err error) {
			_, rec, err = records.Record(t, w.ad.Provider, w.ad.ContextID)
			return err
		})
		if err != nil {
			return 0, err
		}
		added = estimateNewFraction(w.s, rec.Own.ID, mhs)
		turn := w.s.Index.Turn()
		turn.Take()
		defer turn.End()
		if err := w.put(mhs); err != nil {
			return 0, err
		}
	}
	return w.s.Update(func(t *state.Tx) error {
		if len(mhs) > 0 && !t.Takes(w.ad.Publisher) { // the store has frozen since the multihashes were put
			return engine.ErrFrozen
		}
		return records.SetRelayed(t, w.ad, w.generation.ID, uint64(added*float64(w.generation.Count)))
	})
}

// relaySamples is the number of multihashes that are looked up to estimate how much of a Relay request is new.
const relaySamples = 4

// estimateNewFraction estimates the fraction of mhs that the record does not contain yet, so that repeated requests do
// not inflate the posting count. A small sample suffices, because the multihashes of a request are usually all new or
// all known: a client repeats whole requests, either after a lost response or when it reprocesses its ads.
func estimateNewFraction(s *state.State, id uint64, mhs []multihash.Multihash) float64 {
	if id == 0 {
		// The record is new, so all multihashes are new. Skipping the sample also avoids reading the long posting lists
		// of popular multihashes.
		return 1
	}
	n, missing := min(len(mhs), relaySamples), 0
	for i := range n {
		if has, err := s.Index.Has(s.Index.HashOf(mhs[i*len(mhs)/n]), id); err != nil || !has {
			missing++
		}
	}
	return float64(missing) / float64(n)
}
