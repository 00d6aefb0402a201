package poolapi

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/apiform"
	"github.com/signpost-index/signpost/indexer/internal/handover"
	"github.com/signpost-index/signpost/store"
)

// Close makes the indexer stop ingesting new content from the publishers. It keeps their existing content. It returns
// an offer for each publisher, with which another indexer can resume the chain. The progress in the offers is durable
// when Close returns.
func (k *Keeper) Close(_ context.Context, publishers []peer.ID) ([]admin.Offer, error) {
	if err := k.batchMode(len(publishers)); err != nil {
		return nil, err
	}
	closed, err := k.cfg.Store.CloseRoles(publishers, time.Now())
	if err != nil {
		return nil, err
	}
	byPublisher, err := k.cfg.Store.ProvidersByPublisher()
	if err != nil {
		return nil, err
	}
	offers := make([]admin.Offer, len(closed))
	for n, c := range closed {
		if c.Err != nil {
			offers[n] = admin.Offer{Publisher: c.Publisher, Error: k.errorText(c.Publisher, c.Err)}
			continue
		}
		if err := k.cfg.Handover.AbandonResync(c.Publisher, byPublisher[c.Publisher]); err != nil {
			return nil, err
		}
		if offers[n], err = k.cfg.Handover.Offer(c, byPublisher[c.Publisher]); err != nil {
			return nil, err
		}
		k.cfg.Log.Info("publisher closed", "publisher", c.Publisher, "mark", apiform.CID(c.Ad), "height", c.Height)
	}
	return offers, nil
}

// TakeOver makes the indexer the owner of publishers that another indexer has given up by calling Close.
func (k *Keeper) TakeOver(_ context.Context, t admin.TakeOver) ([]admin.Outcome, error) {
	if err := k.batchMode(len(t.Offers)); err != nil {
		return nil, err
	}
	publishers, errs := make([]peer.ID, len(t.Offers)), make(map[peer.ID]error)
	var batch []store.Takeover
	var infos []handover.Contact
	for n, o := range t.Offers {
		publishers[n] = o.Publisher
		taken, info, err := k.cfg.Handover.ParseOffer(t.From, o)
		if errs[o.Publisher] = err; err == nil {
			batch, infos = append(batch, taken), append(infos, info)
		}
	}
	for n, err := range k.cfg.Handover.TakeOver(batch, infos) {
		errs[batch[n].Publisher] = err
	}
	return k.outcomes(publishers, errs), nil
}
