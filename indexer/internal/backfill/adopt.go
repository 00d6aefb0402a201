package backfill

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/indexer/internal/handover"
	"github.com/signpost-index/signpost/store"
)

// Adopt makes this indexer an additional owner of the given publishers, without fetching their chains from the start. For each publisher,
// this indexer continues from the highest checkpoint that another pool member offers. That member keeps its role.
//
// Adopt also requests a backfill of the content up to that checkpoint. The exception is a chain that has been handed off or is divided
// into ranges, because some of those ranges may have enough replicas already.
//
// Adopt skips publishers that no member stores, and those for which this indexer already has ads. It returns the
// adopted publishers.
func (c *Copier) Adopt(ctx context.Context, timeout time.Duration, ids []peer.ID) map[peer.ID]bool {
	var wanted []peer.ID
	view := c.cfg.PoolMap.View()
	for _, id := range ids {
		if ctx.Err() != nil || c.cfg.Store.Frozen() { // stop early during shutdown, because the list may be long
			return nil
		}
		if _, known, err := c.cfg.Store.Newest(id); err == nil && !known && view.MayHave(id) {
			wanted = append(wanted, id)
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	c.adopting.Add(1)
	defer c.adopting.Add(-1)
	var batch []store.Takeover
	var infos []handover.Contact
	handedOff := make(map[peer.ID]bool)
	for _, o := range c.bestOffers(ctx, timeout, wanted) {
		own, _ := c.cfg.Store.Assignment(o.Publisher)
		handedOff[o.Publisher] = own.Continued != ""
		if t, info, err := c.cfg.Handover.ParseOffer(cmp.Or(own.Continued, o.from), *o.Offer); err == nil {
			batch, infos = append(batch, t), append(infos, info)
		}
	}
	var taken []peer.ID
	adopted := make(map[peer.ID]bool)
	for n, err := range c.cfg.Handover.TakeOver(batch, infos) {
		switch id := batch[n].Publisher; {
		case err != nil:
		// The chain has been handed off or is divided into ranges, so some older ranges may have enough replicas already. Request no
		// backfill: the assigner will request only the ranges that need another replica.
		case handedOff[id] || len(view.Boundaries()[id]) > 0:
			adopted[id] = true
		default:
			taken = append(taken, id)
		}
	}
	for id, err := range c.RequestBackfills(taken) {
		adopted[id] = err == nil
	}
	return adopted
}

// memberOffer is a checkpoint from which this indexer can resume a chain, together with the member that has offered it.
type memberOffer struct {
	*admin.Offer
	from peer.ID
}

// bestOffers returns, for each of the publishers that another member stores, the offer with the highest checkpoint.
func (c *Copier) bestOffers(ctx context.Context, timeout time.Duration, publishers []peer.ID) map[peer.ID]memberOffer {
	if len(publishers) == 0 {
		return nil
	}
	wanted := make([]copies.Part, len(publishers))
	for n, id := range publishers {
		wanted[n].Publisher = id
	}
	best := make(map[peer.ID]memberOffer)
	all, _ := c.AskMembers(ctx, timeout, wanted)
	for _, s := range all {
		for _, p := range slices.Concat(s.Parts, s.Checkpoints) {
			if p.Offer == nil {
				continue
			}
			if known, ok := best[p.Publisher]; !ok || p.Offer.Height > known.Height {
				best[p.Publisher] = memberOffer{p.Offer, s.ID}
			}
		}
	}
	return best
}

// offers returns a function that builds an admin.Offer for a publisher. The offer lets another indexer resume the
// publisher's chain from this indexer's progress. Unlike RoleKeeper.Close, offers does not change this indexer's role.
func (c *Copier) offers() func(peer.ID) *admin.Offer {
	byPublisher, registryErr := c.cfg.Store.ProvidersByPublisher()
	return func(publisher peer.ID) *admin.Offer {
		st, ok, err := c.cfg.Store.RoleState(publisher)
		hasCheckpoint := ok && st.Ad.Defined()
		if registryErr != nil || err != nil || !hasCheckpoint {
			return nil
		}
		o, err := c.cfg.Handover.Offer(store.Closed{Publisher: publisher, Stand: st.Stand}, byPublisher[publisher])
		if err != nil {
			return nil
		}
		return &o
	}
}
