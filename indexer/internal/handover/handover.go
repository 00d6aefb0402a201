// Package handover moves publishers between the indexers of a pool. It builds and validates the offers with which one
// indexer resumes the chain of another, and releases publishers that an indexer no longer keeps.
package handover

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/indexer/internal/catalog"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/indexer/internal/policy"
	"github.com/signpost-index/signpost/indexer/internal/reconcile"
	"github.com/signpost-index/signpost/ingest"
	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/features/adstatus"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

// Position is the position that an indexer gives to the ad from which it takes over a chain. That ad becomes the chain's checkpoint, and
// newer ads get higher positions. If the store has started the chain over, it uses a position above its epoch instead.
const Position = store.Position(1) << 32

// MaxImportedAddrs is the maximum number of addresses that are imported for a publisher.
const MaxImportedAddrs = 4

// Config holds the settings and components that a Handover uses.
type Config struct {
	Self       peer.ID
	Store      *store.Store
	Policy     *policy.Keeper
	Liveness   *liveness.Tracker
	Ingester   *ingest.Ingester
	Catalog    catalog.View
	Reconciler *reconcile.Reconciler
	Log        *slog.Logger
}

// Handover performs the steps by which an indexer gives up or takes over a publisher.
type Handover struct {
	cfg      Config
	checking sync.Map // the peer IDs of the publishers for which awaitCheck is running
}

// New returns a new Handover.
func New(cfg Config) *Handover {
	return &Handover{cfg: cfg}
}

// Offer describes a publisher's checkpoint and providers, so that another indexer can resume the chain.
func (h *Handover) Offer(c store.Closed, providers []peer.ID) (admin.Offer, error) {
	o := admin.Offer{Publisher: c.Publisher, Addrs: h.cfg.Store.PublisherAddrs(c.Publisher), Mark: apiform.CID(c.Ad), Height: c.Height}
	o.Spans = apiform.Spans(c.Spans)
	o.SilentSeconds = h.cfg.Liveness.Silence(c.Publisher).Seconds()
	if at := h.cfg.Store.PlaceOf(c.Publisher, c.Pos); at.Height > 0 {
		o.Chain, o.ChainHeight = at.Chain[:], at.Height
	}
	for _, id := range providers {
		p, ok, err := h.cfg.Store.Provider(id)
		if err != nil {
			return o, err
		}
		if !ok || p.Publisher != c.Publisher {
			continue // the provider has changed since it was listed
		}
		b, err := json.Marshal(h.cfg.Catalog.ProviderInfo(p))
		if err != nil {
			return o, fmt.Errorf("offer provider %s: %w", id, err)
		}
		o.Providers = append(o.Providers, b)
	}
	for _, id := range slices.Compact(append([]peer.ID{c.Publisher}, providers...)) {
		if !h.cfg.Policy.MayPublish(c.Publisher, id) {
			o.Forbidden = append(o.Forbidden, id)
		}
	}
	return o, nil
}

// Contact is what another member knows about reaching a publisher.
type Contact struct {
	peer.AddrInfo
	Silent time.Duration // how long the publisher has been unresponsive
}

// maxSilence limits the time for which another member may report a publisher as unresponsive (Contact.Silent). This indexer adds its own
// measurement to that duration, and the sum must not overflow.
const maxSilence = 100 * 365 * 24 * time.Hour

// NewChains reports, for each of the given publishers, whether the indexer has none of its advertisements. For such a publisher, the
// indexer has not measured how long it has been unresponsive, so it may adopt another member's measurement.
func (h *Handover) NewChains(publishers []peer.ID) map[peer.ID]bool {
	isNew := make(map[peer.ID]bool, len(publishers))
	for _, id := range publishers {
		_, knowsAds, err := h.cfg.Store.Newest(id)
		isNew[id] = !knowsAds && err == nil
	}
	return isNew
}

// TakeOver makes the indexer the owner of the publishers in batch, and resumes each chain from the given checkpoint.
func (h *Handover) TakeOver(batch []store.Takeover, contacts []Contact) []error {
	publishers := make([]peer.ID, len(batch))
	for n, t := range batch {
		publishers[n] = t.Publisher
	}
	isNew := h.NewChains(publishers)
	errs := h.cfg.Store.TakeOver(batch)
	for n, t := range batch {
		if errs[n] != nil {
			continue
		}
		h.cfg.Log.Info("publisher taken over", "publisher", t.Publisher, "from", t.From, "height", t.Height, "providers", len(t.Providers))
		if isNew[t.Publisher] {
			h.cfg.Liveness.Assigned(t.Publisher, contacts[n].Silent)
		}
		h.Follow(contacts[n].AddrInfo)
	}
	return errs
}

// Follow starts to sync a publisher from the checkpoint that the store has just received.
func (h *Handover) Follow(publisher peer.AddrInfo) {
	// Cancel any sync that started before the store received the checkpoint. Such a sync would give the ads that it finds lower positions
	// than the checkpoint, so the store would treat those ads as already processed, and skip them.
	h.cfg.Ingester.Forget(publisher.ID)
	h.cfg.Liveness.Sync(publisher)
}

// SkipAhead is like TakeOver, but for a publisher that the indexer already owns. The indexer's open range ends at its old checkpoint, and
// a new range starts at the checkpoint in t.
func (h *Handover) SkipAhead(t store.Takeover, order store.Order, contact Contact) error {
	h.cfg.Ingester.Forget(t.Publisher)
	defer h.Follow(contact.AddrInfo)
	point := store.ReadPoint{Ad: t.Mark.Ad, Height: t.Height, Chain: t.Place.Chain, ChainHeight: t.Place.Height}
	if err := h.cfg.Store.Bulk.SkipAhead(t.Publisher, point, order, t.Time); err != nil {
		return err
	}
	h.cfg.Log.Info("continuing from the checkpoint of another replica", "publisher", t.Publisher, "height", t.Height)
	return nil
}

// ParseOffer validates an offer, and converts it to a store.Takeover and a Contact.
func (h *Handover) ParseOffer(from peer.ID, o admin.Offer) (t store.Takeover, info Contact, err error) {
	t = store.Takeover{Publisher: o.Publisher, From: from, Time: time.Now(), Height: o.Height}
	info.ID = o.Publisher
	info.Silent = time.Duration(min(max(o.SilentSeconds, 0), maxSilence.Seconds()) * float64(time.Second))
	switch {
	case o.Error != "":
		return t, info, fmt.Errorf("%w: the previous indexer's handoff data reports an error: %s", admin.ErrBadRequest, o.Error)
	case o.Publisher.Validate() != nil:
		return t, info, fmt.Errorf("%w: offer without publisher", admin.ErrBadRequest)
	case !h.cfg.Policy.Replicates(o.Publisher) && !slices.Contains(o.Forbidden, o.Publisher):
		return t, info, admin.ErrNotAllowed
	}
	if o.Mark != "" {
		if t.Mark.Ad, err = adstatus.ParseAd(o.Mark); err != nil {
			return t, info, fmt.Errorf("%w: mark %.100q: %w", admin.ErrBadRequest, o.Mark, err)
		}
		t.Mark.Pos = Position
		if len(o.Chain) == len(t.Place.Chain) && store.ChainID(o.Chain) != (store.ChainID{}) {
			t.Place = store.Place{Chain: store.ChainID(o.Chain), Height: o.ChainHeight}
		}
	} else {
		t.Height = 0
	}
	if t.Spans, err = parseSpans(o.Spans); err != nil {
		return t, info, err
	}
	infos := make([]find.ProviderInfo, len(o.Providers))
	for n, b := range o.Providers {
		if err := json.Unmarshal(b, &infos[n]); err != nil {
			return t, info, fmt.Errorf("%w: provider of %s: %w", admin.ErrBadRequest, o.Publisher, err)
		}
	}
	var addrs []multiaddr.Multiaddr
	if t.Providers, _, addrs, err = h.ConvertProviders(o.Publisher, infos, o.Forbidden); err != nil {
		return t, info, err
	}
	info.Addrs = append(httpath.Parse(o.Addrs), addrs...)
	t.Addrs = text.All(info.Addrs[:min(len(info.Addrs), MaxImportedAddrs)])
	return t, info, nil
}

// parseSpans parses the ranges that earlier owners store beyond the offered checkpoint (admin.Offer.Spans).
func parseSpans(spans []admin.Range) (parsed []store.Range, err error) {
	for _, s := range spans {
		var r store.Range
		r.To, err = adstatus.ParseAd(s.To)
		if err == nil && s.From != "" {
			r.From, err = adstatus.ParseAd(s.From)
		}
		if err != nil {
			return nil, fmt.Errorf("%w: range from %.100q to %.100q: %w", admin.ErrBadRequest, s.From, s.To, err)
		}
		parsed = append(parsed, r)
	}
	return parsed, nil
}

// ConvertProviders converts the provider records that another indexer has for a publisher to their stored form. It also returns the
// publisher's addresses, and the checkpoint from which to resume the chain. The checkpoint is zero if the whole chain must be ingested.
// The argument forbidden lists the providers that the other indexer's policy rejects too. They are accepted despite this indexer's policy;
// see admin.Offer.Forbidden.
func (h *Handover) ConvertProviders(
	publisher peer.ID, infos []find.ProviderInfo, forbidden []peer.ID,
) (providers []store.Provider, mark store.AdRef, addrs []multiaddr.Multiaddr, err error) {
	for _, info := range infos {
		if info.Publisher == nil || info.Publisher.ID != publisher {
			return nil, mark, nil, fmt.Errorf(
				"%w: provider %s does not belong to publisher %s", admin.ErrBadRequest, info.AddrInfo.ID, publisher)
		}
		if !h.cfg.Policy.MayMerge(publisher, info.AddrInfo.ID) && !slices.Contains(forbidden, info.AddrInfo.ID) {
			return nil, mark, nil,
				fmt.Errorf("%w: publisher %s may not publish for provider %s", admin.ErrNotAllowed, publisher, info.AddrInfo.ID)
		}
		p := store.Provider{
			ID: info.AddrInfo.ID, Addrs: text.All(info.AddrInfo.Addrs),
			LastAd: info.LastAdvertisement, LastAdTime: info.LastAdvertisementTime,
			Publisher: info.Publisher.ID, PublisherAddrs: text.All(info.Publisher.Addrs),
		}
		if x := info.ExtendedProviders; x != nil {
			if len(x.Providers) > 0 {
				p.Extended = new(extendedSet(false, x.Providers, x.Metadatas))
			}
			for _, c := range x.Contextual {
				// Omit a context whose ID exceeds the size limit. This happens if the other indexer sends a binary ID as a JSON string,
				// where each invalid byte becomes the three bytes of U+FFFD. Omitting the context is harmless, because no content has the
				// mangled ID. Rejecting the whole provider record instead would block the handoff forever.
				if len(c.ContextID) > store.MaxContextIDBytes {
					h.cfg.Log.Warn("omitting the extended providers of a context: the other indexer did not send its binary ID intact",
						"provider", p.ID)
					continue
				}
				p.Contextual = append(p.Contextual, store.ContextualSet{
					ContextID: []byte(c.ContextID), ExtendedSet: extendedSet(c.Override, c.Providers, c.Metadatas),
				})
			}
		}
		providers = append(providers, p)
		addrs = append(addrs, info.Publisher.Addrs...)
		if info.FrozenAt.Defined() && (!mark.Ad.Defined() || info.AddrInfo.ID == publisher) {
			mark = store.AdRef{Ad: info.FrozenAt, Pos: Position}
		}
	}
	return providers, mark, addrs, nil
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
