package reconcile

import (
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
)

// registry collects what the advertisements of one transaction say about their providers, so that each provider gets one entry.
type registry struct {
	t         *tx
	providers map[peer.ID]*registration
}

type registration struct {
	facts.Provider
	changed bool
}

func newRegistry(t *tx) *registry { return &registry{t: t, providers: make(map[peer.ID]*registration)} }

func (g *registry) of(provider peer.ID) *registration {
	p := g.providers[provider]
	if p == nil {
		p = &registration{Provider: facts.Provider{ID: provider}}
		if logged := g.t.Registration(provider); logged != nil {
			isListed, err := g.t.Rows.Has(rows.PeerKey(rows.PrefixProvider, provider))
			g.t.Fail(err)
			p.Provider, p.changed = *logged, !isListed // an operator has deleted the provider
		}
		g.providers[provider] = p
	}
	return p
}

// offer applies the provider information of a verified advertisement, unless the log has that of a newer one.
func (g *registry) offer(ad *Advertisement, from facts.Origin) {
	if p := g.of(ad.Provider); g.t.isNewer(from, p.Last) {
		p.LastAd, p.Last, p.changed = ad.CID, from, true
		p.LastAdTime = g.t.Tick()
	}
	g.offerAddrs(ad, from)
	g.t.offerExtension(ad, from)
}

// offerAddrs is like offer, but concerns only the addresses.
func (g *registry) offerAddrs(ad *Advertisement, from facts.Origin) {
	if len(ad.Addrs) == 0 {
		return
	}
	p := g.of(ad.Provider)
	current := g.t.PositionOf(p.AddrsFrom)
	if !current.IsZero() && current.Seen != from.Position.Seen && !slices.Equal(p.Addrs, ad.Addrs) {
		g.t.Head.Reading.IsContested = true
	}
	if g.t.isNewer(from, p.AddrsFrom) {
		p.Addrs, p.AddrsFrom, p.changed = ad.Addrs, from, true
	}
}

// isNewer reports whether a value from one advertisement replaces that from another. An advertisement that is skimmed again replaces its
// own value, because its ancestors are about to get higher positions too.
func (t *tx) isNewer(offered, current facts.Origin) bool {
	return t.PositionOf(current).Before(offered.Position)
}

// write logs the providers that have changed.
func (g *registry) write() {
	for _, p := range g.providers {
		if p.changed {
			g.t.Write(facts.Entry{Op: facts.Registered, Provider: &p.Provider})
		}
	}
}

// offerExtension applies an advertisement to the extended providers of its context. A removal withdraws them, except those of the whole
// chain.
func (t *tx) offerExtension(ad *Advertisement, from facts.Origin) {
	x := facts.Extension{Provider: ad.Provider, ContextID: ad.ContextID, From: from}
	isContextual := len(ad.ContextID) > 0
	switch {
	case ad.Kind == facts.Removal && isContextual:
		if !t.isExtended(ad) {
			return
		}
	case ad.Kind == facts.Removal, ad.Extension == nil:
		return
	default:
		x.Override, x.Providers = ad.Extension.Override, ad.Extension.Providers
	}
	t.Head.Reading.IsContested = true // extensions are too rare to be worth a comparison
	if isContextual && t.Context(t.contextKey(&ad.Body)).IsRemoved(from.Position) {
		return
	}
	current := t.Extension(ad.Provider, ad.ContextID)
	if current == nil || t.isNewer(from, current.From) || current.From.Ad == from.Ad && !t.isExtended(ad) {
		t.Write(facts.Entry{Op: facts.Extended, Extension: &x})
	}
}

// isExtended reports whether the registry has extended providers for the context of an advertisement.
func (t *tx) isExtended(ad *Advertisement) bool {
	isExtended, err := records.IsExtended(t.Rows, ad.Provider, ad.ContextID)
	t.Fail(err)
	return isExtended
}
