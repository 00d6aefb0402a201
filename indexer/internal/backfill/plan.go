package backfill

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store"
)

// Costs decides whether content is copied from another indexer or fetched from its publishers. A copy scans the source indexer's whole
// index, so fetching is faster for a small part of a large index.
type Costs struct {
	LargeSource uint64 // the number of postings above which an index is large
	SourceReads uint64 // the number of postings that are scanned in the time that fetching one multihash takes; not 0
}

var defaultCosts = Costs{LargeSource: 50_000_000, SourceReads: 64}

// planCopy plans a copy from the pool member that can fulfill the most backfill requests. Requests that no member can
// fulfill are left to the ingester, which fetches from the publisher. The result has no Parts if there is nothing to
// copy.
func (c *Copier) planCopy(ctx context.Context) *copies.Copy {
	cp := &copies.Copy{Number: rand.Uint64(), Since: time.Now()}
	var failing []peer.ID // owned publishers that are unavailable; this indexer may have none of their ads
	for _, id := range c.foundUnavailable() {
		if a, _ := c.cfg.Store.Assignment(id); a.Role == store.RoleOwner {
			failing = append(failing, id)
		}
	}
	c.Adopt(ctx, AskTimeout, failing)
	wanted := c.PendingBackfills()
	c.planned = make(map[peer.ID]cid.Cid, len(wanted))
	for _, w := range wanted {
		c.planned[w.Publisher] = w.Top
	}
	if len(wanted) == 0 {
		c.failedSource.Store(nil)
		return cp
	}
	all, anyFailed := c.AskMembers(ctx, AskTimeout, wanted)
	forbidden, findable := c.forbiddenContent(wanted)
	had := make(map[peer.ID]bool)
	for n, from := range all {
		slow := c.cfg.Costs.slowerThanFetching(from.Answer)
		for _, p := range from.Parts {
			prefersFetch := slow && p.Left == 0 && !p.OneRange || c.isFetched(p)
			if prefersFetch && !forbidden[p.Publisher] && !c.PublisherUnavailable(p.Publisher) {
				continue
			}
			if had[p.Publisher] = true; n == 0 {
				cp.From, cp.Find, cp.Parts = from.ID, c.cfg.PoolMap.Members()[from.ID], append(cp.Parts, p)
			}
		}
	}
	failed := false
	for _, w := range wanted {
		var err error
		switch {
		case ctx.Err() != nil || w.OnlyLeft && anyFailed: // a member that did not respond may have the content, so wait
		case had[w.Publisher]:
			err = storeapi.Of(c.cfg.Store).Bulk.FillByCopy(w.Publisher, w.Top, true)
		case findable[w.Publisher] && anyFailed: // fetching would drop content that lookups find at a member that did not respond
		case w.OnlyLeft:
			err = storeapi.Of(c.cfg.Store).Bulk.Filled(w.Publisher, w.Top, storeapi.ChainPart{}, cid.Undef, 0)
		default:
			err = storeapi.Of(c.cfg.Store).Bulk.FillByCopy(w.Publisher, w.Top, false)
			c.cfg.Liveness.Sync(peer.AddrInfo{ID: w.Publisher})
		}
		if err != nil {
			failed = true
			c.cfg.Log.Log(ctx, c.planFailures.Fail(slog.LevelError),
				"cannot plan the backfill of older content; will retry", "publisher", w.Publisher, "err", err)
		}
	}
	if len(cp.Parts) > 0 {
		if err := c.limitToRoom(ctx, cp, all[0].Bytes); err != nil && ctx.Err() == nil {
			failed = true
			c.cfg.Log.Log(ctx, c.planFailures.Fail(slog.LevelWarn), "cannot determine how much of a copy fits; will retry", "err", err)
		}
		if len(cp.Parts) == 0 && !failed {
			c.Wake() // another source may have smaller parts
		}
	}
	if !failed {
		c.planFailures.End()
	}
	return cp
}

// forbiddenContent returns the publishers with a provider whose advertisements the policy now rejects, so that only a copy keeps its
// content. findable has those for which such a provider is not blocked.
func (c *Copier) forbiddenContent(wanted []copies.Part) (forbidden, findable map[peer.ID]bool) {
	forbidden, findable = make(map[peer.ID]bool), make(map[peer.ID]bool)
	providers, _ := c.cfg.Store.ProvidersByPublisher() // health reports an unreadable store
	for _, p := range wanted {
		for _, provider := range providers[p.Publisher] {
			if !c.cfg.Policy.MayPublish(p.Publisher, provider) {
				forbidden[p.Publisher] = true
				findable[p.Publisher] = findable[p.Publisher] || c.cfg.Policy.Allowed(provider)
			}
		}
	}
	return forbidden, findable
}

// slowerThanFetching reports whether copying the content that a pool member offers would take longer than fetching it
// from its publishers.
func (c Costs) slowerThanFetching(a copies.Answer) bool {
	multihashes := uint64(0)
	for _, p := range a.Parts {
		multihashes += p.Multihashes
	}
	return a.Postings > c.LargeSource && multihashes < a.Postings/c.SourceReads
}
