// Package handover starts and ends an indexer's roles. It continues a chain from the checkpoint of a frozen indexer, and deletes the
// publishers that the indexer no longer keeps.
package handover

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/store"
)

// Config holds the settings and components that a Handover uses.
type Config struct {
	Store    *store.Store
	Policy   *policy.Keeper
	Liveness *liveness.Tracker
	Ingester *ingest.Ingester
	Log      *slog.Logger
}

// Handover performs the steps by which an indexer gives up or takes over a publisher.
type Handover struct {
	cfg Config
}

// New returns a new Handover.
func New(cfg Config) *Handover {
	return &Handover{cfg: cfg}
}

// TakeOver makes the indexer the owner of a publisher, and continues its chain from the checkpoint of a frozen indexer. infos has that
// indexer's records of the publisher's providers.
func (h *Handover) TakeOver(publisher, from peer.ID, infos []find.ProviderInfo) error {
	t := store.Takeover{Publisher: publisher, From: from, Time: time.Now()}
	contact := peer.AddrInfo{ID: publisher}
	for _, info := range infos {
		provider := info.AddrInfo.ID
		if !h.cfg.Policy.MayTakeOver(publisher, provider) {
			return fmt.Errorf("%w: publisher %s may not publish for provider %s", admin.ErrNotAllowed, publisher, provider)
		}
		t.Providers = append(t.Providers, h.storedProvider(info))
		contact.Addrs = append(contact.Addrs, info.Publisher.Addrs...)
		if info.FrozenAt.Defined() && (!t.Mark.Defined() || provider == publisher) {
			t.Mark = info.FrozenAt
		}
	}
	isNew := h.IsNewChain(publisher)
	if err := h.cfg.Store.TakeOver(t); err != nil {
		return err
	}
	h.cfg.Log.Info("publisher taken over", "publisher", publisher, "from", from, "providers", len(t.Providers))
	if isNew {
		h.cfg.Liveness.Assigned(publisher, 0)
	}
	h.cfg.Ingester.Forget(publisher) // a walk that has started earlier would not end at the checkpoint
	h.cfg.Liveness.Sync(contact)
	return nil
}

// IsNewChain reports whether the indexer has none of a publisher's advertisements.
func (h *Handover) IsNewChain(publisher peer.ID) bool {
	_, knowsAds, err := h.cfg.Store.Newest(publisher)
	return !knowsAds && err == nil
}

// storedProvider converts another indexer's provider record, which must name a publisher.
func (h *Handover) storedProvider(info find.ProviderInfo) store.Provider {
	p := store.Provider{
		ID: info.AddrInfo.ID, Addrs: text.All(info.AddrInfo.Addrs),
		LastAd: info.LastAdvertisement, LastAdTime: info.LastAdvertisementTime,
		Publisher: info.Publisher.ID, PublisherAddrs: text.All(info.Publisher.Addrs),
	}
	extended := info.ExtendedProviders
	if extended == nil {
		return p
	}
	if len(extended.Providers) > 0 {
		p.Extended = new(extendedSet(false, extended.Providers, extended.Metadatas))
	}
	for _, c := range extended.Contextual {
		// Omit a context whose ID exceeds the size limit. This happens if the other indexer sends a binary ID as a JSON string, where each
		// invalid byte becomes the three bytes of U+FFFD. Omitting the context is harmless, because no content has the mangled ID.
		// Rejecting the whole provider record instead would block the handoff forever.
		if len(c.ContextID) > store.MaxContextIDBytes {
			h.cfg.Log.Warn("omitting the extended providers of a context: the other indexer did not send its binary ID intact",
				"provider", p.ID)
			continue
		}
		p.Contextual = append(p.Contextual, store.ContextualSet{
			ContextID: []byte(c.ContextID), ExtendedSet: extendedSet(c.Override, c.Providers, c.Metadatas),
		})
	}
	return p
}

func extendedSet(override bool, providers []peer.AddrInfo, metadatas [][]byte) store.ExtendedSet {
	set := store.ExtendedSet{Override: override}
	for n, p := range providers {
		x := store.ExtendedProvider{ID: p.ID, Addrs: text.All(p.Addrs)}
		if n < len(metadatas) {
			x.Metadata = metadatas[n]
		}
		set.Providers = append(set.Providers, x)
	}
	return set
}
