package backfill

import (
	"context"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/store"
)

// Adopt makes this indexer an additional owner of the given publishers, without fetching their chains from the start.
// For each publisher, it continues from the checkpoint of the most advanced pool member, and requests a backfill of the
// older content. That member keeps its own role.
//
// Adopt skips publishers that no member stores, and those for which this indexer already has ads. It returns the
// adopted publishers.
func (c *Copier) Adopt(ctx context.Context, timeout time.Duration, ids []peer.ID) map[peer.ID]bool {
	var wanted []copies.Part
	view := c.cfg.PoolMap.View()
	for _, id := range ids {
		if ctx.Err() != nil || c.cfg.Store.Frozen() { // stop early during shutdown, because the list may be long
			return nil
		}
		if _, known, err := c.cfg.Store.Newest(id); err == nil && !known && view.MayHave(id) {
			wanted = append(wanted, copies.Part{Publisher: id})
		}
	}
	if len(wanted) == 0 {
		return nil
	}
	best, from := make(map[peer.ID]*admin.Offer), make(map[peer.ID]peer.ID)
	all, _ := c.AskMembers(ctx, timeout, wanted)
	for _, s := range all {
		for _, p := range s.Parts {
			if known := best[p.Publisher]; p.Offer != nil && (known == nil || p.Offer.Height > known.Height) {
				best[p.Publisher], from[p.Publisher] = p.Offer, s.ID
			}
		}
	}
	var batch []store.Takeover
	var infos []peer.AddrInfo
	for id, o := range best {
		if t, info, err := c.cfg.Handover.ParseOffer(from[id], *o); err == nil {
			batch, infos = append(batch, t), append(infos, info)
		}
	}
	var taken []peer.ID
	for n, err := range c.cfg.Handover.TakeOver(batch, infos) {
		if err == nil {
			taken = append(taken, batch[n].Publisher)
		}
	}
	adopted := make(map[peer.ID]bool)
	for id, err := range c.RequestBackfills(taken) {
		adopted[id] = err == nil
	}
	return adopted
}

// offers returns a function that builds an admin.Offer for a publisher. The offer lets another indexer resume the
// publisher's chain from this indexer's progress. Unlike RoleKeeper.Close, offers does not change this indexer's role.
func (c *Copier) offers() func(peer.ID) *admin.Offer {
	byPublisher, registryErr := c.cfg.Store.ProvidersByPublisher()
	return func(publisher peer.ID) *admin.Offer {
		st, ok, err := c.cfg.Store.RoleState(publisher)
		if registryErr != nil || err != nil || !ok || !st.Ad.Defined() {
			return nil
		}
		o, err := c.cfg.Handover.Offer(store.Closed{Publisher: publisher, Stand: st.Stand}, byPublisher[publisher])
		if err != nil {
			return nil
		}
		return &o
	}
}
