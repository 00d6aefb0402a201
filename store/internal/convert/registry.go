package convert

import (
	"errors"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// convertProvider registers a provider in the log of its last publisher. A provider that has only registered itself has none.
func (t *step) convertProvider(k, v []byte) error {
	provider, keyErr := rows.ParsePeerKey(rows.PrefixProvider, k)
	w, err := rows.Decode[rows.Provider](v)
	if err := errors.Join(keyErr, err); err != nil || w.Last.Publisher == "" {
		return err
	}
	e := registration(t.State, t.c.progress.Ledger, w.Last.Publisher, provider, &w)
	t.write(w.Last.Publisher, func(log *factlog.Tx) { log.Write(e) })
	return nil
}

// shareProvider registers a provider in the log of a publisher that has items of it, but is not its last publisher. The provider would
// otherwise disappear when that last publisher expires.
func (t *step) shareProvider(publisher, provider peer.ID) error {
	w, isCached := t.providers[provider]
	if !isCached {
		row, _, err := engine.Get[rows.Provider](t.Batch, provider)
		if err != nil {
			return err
		}
		w = &row
		t.providers[provider] = w
	}
	if w.Last.Publisher == "" || w.Last.Publisher == publisher {
		return nil
	}
	t.write(publisher, func(log *factlog.Tx) {
		if log.Registration(provider) == nil {
			log.Write(registration(t.State, t.c.progress.Ledger, publisher, provider, w))
			t.overwritten = append(t.overwritten, provider)
		}
	})
	return nil
}

// restoreProviders undoes the effect of shareProvider on the registry, which shows the entry that was written last.
func (t *step) restoreProviders() (err error) {
	for _, provider := range t.overwritten {
		err = errors.Join(err, t.Put(provider, t.providers[provider]))
	}
	return err
}

// registration returns the Registered entry of a provider for a publisher's log. Values from other publishers have no origin in it.
func registration(s *state.State, ledger rows.LedgerID, publisher, provider peer.ID, w *rows.Provider) facts.Entry {
	p := &facts.Provider{ID: provider, LastAd: w.LastAd, LastAdTime: timeOf(w.LastAdTime), Addrs: w.Addrs}
	if w.Last.Publisher == publisher {
		p.Last = facts.Origin{Ad: adID(s, w.LastAd), Position: ledger.Position(w.Last.Pos)}
	}
	if w.AddrsFrom.Publisher == publisher {
		p.AddrsFrom.Position = ledger.Position(w.AddrsFrom.Pos)
	}
	return facts.Entry{Op: facts.Registered, Provider: p}
}

// convertExtension converts the extended providers of one context.
func (t *step) convertExtension(k, v []byte) error {
	provider, contextID, keyErr := rows.ParseContextKey(rows.PrefixExtended, k)
	w, err := rows.Decode[rows.Extended](v)
	if err := errors.Join(keyErr, err); err != nil {
		return err
	}
	if !w.Held() {
		return t.Delete(k)
	}
	if w.Publisher == "" { // it was imported without a publisher
		return nil
	}
	x := &facts.Extension{Provider: provider, ContextID: contextID, Override: w.Set.Override}
	x.From.Position = t.c.position(w.Pos)
	for _, p := range w.Set.Providers {
		x.Providers = append(x.Providers, facts.ExtendedProvider(p))
	}
	t.write(w.Publisher, func(log *factlog.Tx) { log.Write(facts.Entry{Op: facts.Extended, Extension: x}) })
	return nil
}

// timeOf converts a time that may be zero.
func timeOf(wall time.Time) segment.Time {
	if wall.IsZero() {
		return 0
	}
	return segment.Time(wall.UnixMicro())
}
