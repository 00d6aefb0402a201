package backfill

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/store"
)

// Costs decides whether content is copied from another indexer or fetched from its publishers. A copy scans the source indexer's whole
// index, so fetching is faster for a small part of a large index. With the defaults, content is fetched if the source has more than 50
// million postings, and the content is less than 1/64 of them.
type Costs struct {
	LargeSource uint64 // the number of postings above which an index is large
	SourceReads uint64 // the number of postings that are scanned in the time that fetching one multihash takes; not 0
}

var defaultCosts = Costs{LargeSource: 50_000_000, SourceReads: 64}

// action is what the copier does next with a transfer.
type action int

const (
	copyFromMember action = iota
	fetchFromPublisher
	keepWaiting
	// endEmpty ends a transfer of off-chain content, because no member has any that this indexer lacks.
	endEmpty
	// narrow replaces a request for all older ads by a request for one range with the same newest ad. It is chosen if the publisher has
	// lost one of the older ads. The original request must reach the start of the chain, so it could never complete. A range may start
	// just after the lost ad, so the indexer can complete it, and the ads after the lost one then count as stored.
	narrow
	// decline ends the transfer, so that the assigner chooses another indexer for it.
	decline
	// giveUp ends the transfer, because neither a member nor the publisher has the content; see unobtainable.go.
	giveUp
)

// situation holds the facts from which the next action for a transfer follows.
type situation struct {
	offered      bool // a member has the content, and a copy is better than a fetch
	memberSilent bool // a member that may have the content has not responded
	offChain     bool // the transfer is for off-chain content
	oneRange     bool // the transfer is for one range
	fetchLoses   bool // a fetch would omit content that lookups find; see forbiddenContent
	fetchStuck   bool // the publisher has lost an ad that the fetch needs
	// walkBusy is true if the indexer cannot fetch the range yet, because it must first reprocess the ads whose content it has skipped,
	// for example during a freeze. walkStuck is true if the indexer cannot finish reprocessing the chain; see isReprocessingStuck.
	walkBusy, walkStuck bool
}

func (s situation) next() action {
	needsMember := s.offChain || s.fetchLoses || s.fetchStuck
	switch {
	case s.offered:
		return copyFromMember
	case s.memberSilent && needsMember:
		return keepWaiting
	case s.offChain:
		return endEmpty
	case s.fetchStuck && s.oneRange:
		return giveUp
	case s.fetchStuck:
		return narrow
	case s.walkBusy && s.walkStuck:
		return decline
	case s.walkBusy:
		return keepWaiting
	}
	return fetchFromPublisher
}

// planCopy chooses the next action for each pending transfer, and returns a copy from the best source. The copy has no Parts if there
// is nothing to copy.
func (c *Copier) planCopy(ctx context.Context) *copies.Copy {
	cp := &copies.Copy{Number: rand.Uint64(), Since: time.Now()}
	c.adoptUnavailable(ctx)
	wanted := c.PendingTransfers()
	c.planned = make(map[peer.ID]cid.Cid, len(wanted))
	for _, w := range wanted {
		c.planned[w.Publisher] = w.Top
	}
	if len(wanted) == 0 {
		c.failedSource.Store(nil)
		c.sourceWaits = nil
		return cp
	}
	c.keepAwaitedCheckpoints(wanted)
	sources, memberSilent := c.AskMembers(ctx, AskTimeout, wanted)
	if ctx.Err() != nil {
		return cp
	}
	forbidden, findable := c.forbiddenContent(wanted)
	mayFetch := func(id peer.ID) bool { return !forbidden[id] && !c.PublisherUnavailable(id) }
	offered := c.dropSlowCopies(sources, mayFetch)

	var errs []error
	for _, w := range wanted {
		s := c.situationOf(w)
		s.offered, s.memberSilent, s.fetchLoses = offered[w.Publisher], memberSilent, findable[w.Publisher]
		errs = append(errs, c.perform(s.next(), w))
	}
	if c.withholdLaggingParts(sources) {
		c.sortSources(sources)
		// Plan again after batchDelay, to see whether the lagging sources have caught up.
		c.Wake()
	}
	if len(sources) > 0 && len(sources[0].Parts) > 0 {
		best := sources[0]
		cp.From, cp.Find, cp.Parts = best.ID, c.cfg.PoolMap.Members()[best.ID], best.Parts
		err := c.limitToRoom(ctx, cp, best.Bytes, mayFetch)
		if err == nil && len(cp.Parts) == 0 {
			// Nothing from this source fits. Plan again, because another source may offer smaller sections.
			c.Wake()
		}
		errs = append(errs, err)
	}
	err := cmp.Or(errs...)
	level := c.planFailures.Level(err, slog.LevelWarn)
	if err != nil && ctx.Err() == nil {
		c.cfg.Log.Log(ctx, level, "cannot plan the copy of older content; will retry", "err", err)
	}
	return cp
}

// adoptUnavailable calls Adopt for the owned publishers that are unavailable. If the indexer has no ads of such a publisher yet, only
// another member can supply them. Adopt skips each publisher for which the indexer already has ads.
func (c *Copier) adoptUnavailable(ctx context.Context) {
	isHeld := func(id peer.ID) bool {
		own, _ := c.cfg.Store.Assignment(id)
		return own.Role != store.RoleOwner
	}
	c.Adopt(ctx, AskTimeout, slices.DeleteFunc(c.foundUnavailable(), isHeld))
}

// dropSlowCopies removes from each source's Parts the entries that are faster to fetch from their publishers than to copy. It returns the
// publishers that some source still offers.
func (c *Copier) dropSlowCopies(sources []Source, mayFetch func(peer.ID) bool) (offered map[peer.ID]bool) {
	offered = make(map[peer.ID]bool)
	for i := range sources {
		source := &sources[i]
		if c.cfg.Costs.slowerThanFetching(source.Answer) {
			source.Parts = slices.DeleteFunc(source.Parts, func(p copies.Part) bool {
				hasOffChain := p.Left > 0
				return !hasOffChain && !p.OneRange && mayFetch(p.Publisher)
			})
		}
		for _, p := range source.Parts {
			offered[p.Publisher] = true
		}
	}
	return offered
}

// situationOf returns the facts about a transfer that follow from this indexer's own store. The caller sets the fields offered,
// memberSilent and fetchLoses.
func (c *Copier) situationOf(p copies.Part) situation {
	// The error is ignored, because an unreadable store will also make the chosen action fail, and that failure is reported.
	request, _, _ := c.cfg.Store.Revisit(p.Publisher)
	// The walk that reprocesses a chain also fetches its transfers, so a gap in that walk can block this transfer. The gap counts only if
	// the walk is really fetching the transfer. It is not if the transfer is being copied (request.Copied), or if the walk belongs to a
	// resync (request.All). A resync reports its gap separately, and an operator decides whether to skip that gap.
	isFetching := !request.Copied && !request.All
	transfer, _ := c.bulk().TransferOf(p.Publisher)
	return situation{
		offChain:   transfer.OffChain,
		oneRange:   p.OneRange,
		fetchStuck: isFetching && c.walkGap(p.Publisher).Ad.Defined(),
		walkBusy:   p.OneRange && request.Skipped,
		walkStuck:  c.isReprocessingStuck(p.Publisher),
	}
}

// perform carries out an action for the transfer that p describes.
func (c *Copier) perform(a action, p copies.Part) (err error) {
	switch a {
	case keepWaiting:
	case copyFromMember:
		err = c.bulk().FillByCopy(p.Publisher, p.Top, true)
	case fetchFromPublisher:
		err = c.bulk().FillByCopy(p.Publisher, p.Top, false)
		c.cfg.Liveness.Sync(peer.AddrInfo{ID: p.Publisher})
	case endEmpty:
		err = c.bulk().CancelFill(p.Publisher, p.Top)
	case narrow:
		err = c.bulk().RequestFill(p.Publisher, store.FillRequest{Top: p.Top})
		c.cfg.Liveness.Sync(peer.AddrInfo{ID: p.Publisher})
	case decline:
		err = c.declineWhileReprocessing(p)
	case giveUp:
		err = c.giveUp(p)
	}
	if err != nil {
		return fmt.Errorf("publisher %s: %w", p.Publisher, err)
	}
	return nil
}

// forbiddenContent finds the publishers for which a fetch would store less content than a copy. forbidden has each publisher with a
// provider whose advertisements the policy now rejects: a fetch would omit that provider's content, whereas a copy keeps it. findable is
// the subset for which the omission would change the results of lookups, because they still return that provider's content.
func (c *Copier) forbiddenContent(wanted []copies.Part) (forbidden, findable map[peer.ID]bool) {
	forbidden, findable = make(map[peer.ID]bool), make(map[peer.ID]bool)
	providers, _ := c.cfg.Store.ProvidersByPublisher() // the error is ignored, because health reports an unreadable store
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
