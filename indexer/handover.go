package indexer

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/adstatus"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/internal/httpath"
	"github.com/signpost-index/signpost/internal/text"
	"github.com/signpost-index/signpost/store"
)

// Close makes the indexer stop ingesting new content from the publishers. It keeps their existing content. It returns
// an offer for each publisher, with which another indexer can resume the chain. The progress in the offers is durable
// when Close returns.
func (r local) Close(_ context.Context, publishers []peer.ID) ([]admin.Offer, error) {
	if err := r.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	closed, err := r.ix.store.CloseRoles(publishers, time.Now())
	if err != nil {
		return nil, err
	}
	byPublisher, err := r.ix.store.ProvidersByPublisher()
	if err != nil {
		return nil, err
	}
	offers := make([]admin.Offer, len(closed))
	for n, c := range closed {
		if c.Err != nil {
			offers[n] = admin.Offer{Publisher: c.Publisher, Error: r.errorText(c.Publisher, c.Err)}
			continue
		}
		if offers[n], err = r.offer(c, byPublisher[c.Publisher]); err != nil {
			return nil, err
		}
		r.ix.log.Info("publisher closed", "publisher", c.Publisher, "mark", c.Ad, "height", c.Height)
	}
	return offers, nil
}

func (r local) offer(c store.Closed, providers []peer.ID) (admin.Offer, error) {
	o := admin.Offer{Publisher: c.Publisher, Addrs: r.ix.store.PublisherAddrs(c.Publisher), Mark: apiform.CID(c.Ad), Height: c.Height}
	if at := r.ix.store.PlaceOf(c.Publisher, c.Pos); at.Height > 0 {
		o.Chain, o.ChainHeight = at.Chain[:], at.Height
	}
	for _, id := range providers {
		p, ok, err := r.ix.store.Provider(id)
		if err != nil {
			return o, err
		}
		if !ok || p.Publisher != c.Publisher {
			continue // the provider has changed since it was listed
		}
		b, err := json.Marshal(r.ix.catalog.ProviderInfo(p))
		if err != nil {
			return o, fmt.Errorf("offer provider %s: %w", id, err)
		}
		o.Providers = append(o.Providers, b)
	}
	return o, nil
}

// TakeOver makes the indexer the owner of publishers that another indexer has given up by calling Close.
func (r local) TakeOver(_ context.Context, t admin.TakeOver) ([]admin.Outcome, error) {
	if err := r.batchMode(len(t.Offers)); err != nil {
		return nil, err
	}
	publishers, errs := make([]peer.ID, len(t.Offers)), make(map[peer.ID]error)
	var batch []store.Takeover
	var infos []peer.AddrInfo
	for n, o := range t.Offers {
		publishers[n] = o.Publisher
		taken, info, err := r.parseOffer(t.From, o)
		if errs[o.Publisher] = err; err == nil {
			batch, infos = append(batch, taken), append(infos, info)
		}
	}
	for n, err := range r.ix.takeOver(batch, infos) {
		errs[batch[n].Publisher] = err
	}
	return r.outcomes(publishers, errs), nil
}

// takeOver makes the indexer the owner of the publishers in batch, and resumes each chain from the given checkpoint.
func (ix *Indexer) takeOver(batch []store.Takeover, infos []peer.AddrInfo) []error {
	errs := ix.store.TakeOver(batch)
	for n, t := range batch {
		if errs[n] != nil {
			continue
		}
		ix.liveness.Assigned(t.Publisher)
		// Cancel any sync that started before the takeover. That sync would give the ads that it finds lower positions
		// than the checkpoint that was just stored. The ads would then be skipped as already done.
		ix.ingester.Forget(t.Publisher)
		ix.log.Info("publisher taken over", "publisher", t.Publisher, "from", t.From, "height", t.Height, "providers", len(t.Providers))
		ix.liveness.Sync(infos[n])
	}
	return errs
}

// parseOffer validates an offer, and converts it to a store.Takeover and the publisher's addresses.
func (r local) parseOffer(from peer.ID, o admin.Offer) (t store.Takeover, info peer.AddrInfo, err error) {
	t = store.Takeover{Publisher: o.Publisher, From: from, Time: time.Now(), Height: o.Height}
	info.ID = o.Publisher
	switch {
	case o.Error != "":
		return t, info, fmt.Errorf("%w: the previous indexer's handoff data reports an error: %s", admin.ErrBadRequest, o.Error)
	case o.Publisher.Validate() != nil:
		return t, info, fmt.Errorf("%w: offer without publisher", admin.ErrBadRequest)
	case !r.ix.policy.Allowed(o.Publisher):
		return t, info, admin.ErrNotAllowed
	}
	if o.Mark != "" {
		if t.Mark.Ad, err = adstatus.ParseAd(o.Mark); err != nil {
			return t, info, fmt.Errorf("%w: mark %.100q: %w", admin.ErrBadRequest, o.Mark, err)
		}
		t.Mark.Pos = handoffPosition
		if len(o.Chain) == len(t.Place.Chain) && store.ChainID(o.Chain) != (store.ChainID{}) {
			t.Place = store.Place{Chain: store.ChainID(o.Chain), Height: o.ChainHeight}
		}
	} else {
		t.Height = 0
	}
	infos := make([]find.ProviderInfo, len(o.Providers))
	for n, b := range o.Providers {
		if err := json.Unmarshal(b, &infos[n]); err != nil {
			return t, info, fmt.Errorf("%w: provider of %s: %w", admin.ErrBadRequest, o.Publisher, err)
		}
	}
	var addrs []multiaddr.Multiaddr
	if t.Providers, _, addrs, err = r.ix.convertProviders(o.Publisher, infos); err != nil {
		return t, info, err
	}
	info.Addrs = append(httpath.Parse(o.Addrs), addrs...)
	t.Addrs = text.All(info.Addrs[:min(len(info.Addrs), maxImportedAddrs)])
	return t, info, nil
}

// convertProviders converts the provider records that another indexer has for a publisher to their stored form. It also
// returns the publisher's addresses, and the checkpoint from which to resume the chain. The checkpoint is zero if the
// whole chain must be ingested.
func (ix *Indexer) convertProviders(
	publisher peer.ID, infos []find.ProviderInfo,
) (providers []store.Provider, mark store.AdRef, addrs []multiaddr.Multiaddr, err error) {
	for _, info := range infos {
		if info.Publisher == nil || info.Publisher.ID != publisher {
			return nil, mark, nil, fmt.Errorf(
				"%w: provider %s does not belong to publisher %s", admin.ErrBadRequest, info.AddrInfo.ID, publisher)
		}
		if !ix.policy.MayPublish(publisher, info.AddrInfo.ID) {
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
				// Omit a context whose ID exceeds the size limit. This happens if the other indexer sends a binary ID
				// as a JSON string, where each invalid byte becomes the three bytes of U+FFFD. No content has the
				// mangled ID, and rejecting the whole record would block the handoff forever.
				if len(c.ContextID) > store.MaxContextIDBytes {
					ix.log.Warn("omitting the extended providers of a context: the other indexer did not send its binary ID intact",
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
			mark = store.AdRef{Ad: info.FrozenAt, Pos: handoffPosition}
		}
	}
	return providers, mark, addrs, nil
}
