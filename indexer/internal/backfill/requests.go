package backfill

import (
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/store"
)

var errNoSecret = errors.New("copying content that the publisher no longer serves requires the pool's --index-secret")

// RequestBackfills requests, for each of the given owned publishers, the ads from before this indexer's takeover. If the indexer already
// has a publisher's whole chain, it requests the off-chain content instead. It returns an error or nil for each publisher.
func (c *Copier) RequestBackfills(publishers []peer.ID) map[peer.ID]error {
	errs := make(map[peer.ID]error, len(publishers))
	var accepted []peer.ID
	for _, id := range publishers {
		own, _ := c.cfg.Store.Assignment(id)
		if len(c.cfg.IndexSecret) == 0 && IsCompleteChain(own.Ranges) {
			errs[id] = errNoSecret
		} else {
			accepted = append(accepted, id)
		}
	}
	if len(accepted) == 0 {
		return errs
	}
	for n, err := range c.bulk().BackfillByCopy(accepted) {
		errs[accepted[n]] = err
	}
	c.Wake()
	return errs
}

func (c *Copier) bulk() store.Bulk { return c.cfg.Store.Bulk }

// PendingTransfers returns the transfers that need a plan, in the form in which other members are asked for them. It omits those that
// the ingester is fetching without errors.
func (c *Copier) PendingTransfers() (all []copies.Part) {
	st := c.cfg.Store
	ids, err := st.Revisits()
	if err != nil || st.Frozen() {
		return nil
	}
	for _, id := range ids {
		t, ok := c.bulk().TransferOf(id)
		if !ok {
			continue
		}
		fetchFails := c.PublisherUnavailable(id) || c.walkGap(id).Ad.Defined()
		if !t.ByCopy && !fetchFails {
			continue
		}
		own, _ := st.Assignment(id)
		all = append(all, copies.Part{
			Publisher: id, Top: t.Top, Pos: t.Pos, Since: st.ProgressSummary(id).Mark, Opened: own.Time,
			OnlyLeft: t.Extent == store.OffChainParts, OneRange: t.Extent == store.OneRange, Stops: t.Stops, KeepsRoom: t.KeepsRoom,
		})
	}
	return all
}

// walkGap returns the ad at which the reprocessing walk of a chain is stuck, because the publisher does not serve that ad. Transfers that
// are fetched from the publisher use the same walk, so such a gap blocks them too.
func (c *Copier) walkGap(publisher peer.ID) store.ReprocessingGap {
	return c.cfg.Store.Reprocessing.Gap(publisher)
}

// requestEnded reports whether the store no longer wants a copy of the chain section p.
//
// It also returns true if the indexer has lost its role for the publisher since p was requested, and has then become its owner again. The
// store may then have an identical request, but the running copy cannot serve it: the copy would miss the changes that the publisher made
// while the indexer had no role.
func (c *Copier) requestEnded(p copies.Part) bool {
	if _, _, err := c.cfg.Store.Revisit(p.Publisher); err != nil {
		// The store is recovering from a failure, and cannot read its requests. Assume that the copy is still wanted.
		return false
	}
	t, ok := c.bulk().TransferOf(p.Publisher)
	own, _ := c.cfg.Store.Assignment(p.Publisher)
	isSameRole := p.Opened.IsZero() || p.Opened.Equal(own.Time)
	isRequested := ok && t.ByCopy && t.Top == p.Top
	return !isRequested || !isSameRole
}

// PublisherUnavailable reports whether a publisher cannot be relied on to serve its content, because it did not
// respond, failed to serve a block, has no known address, or is excluded by the policy.
func (c *Copier) PublisherUnavailable(publisher peer.ID) bool {
	if !c.cfg.Policy.Fetches(publisher) {
		return true
	}
	failure, _ := c.cfg.Store.PublisherError(publisher)
	return failure != "" || liveness.Unanswered(c.cfg.Liveness.State(publisher)) || len(c.cfg.Store.PublisherAddrs(publisher)) == 0
}

// foundUnavailable returns the assigned publishers that are unavailable, except for new ones that are still waiting for their first sync.
// Most new publishers will respond, and copying their content instead would cost a scan of another indexer's store.
func (c *Copier) foundUnavailable() []peer.ID {
	return slices.DeleteFunc(slices.Clone(c.unavailable.Current()), c.cfg.Untried)
}

// IsCompleteChain reports whether the ranges cover a chain without a gap, from the last range back to the chain's first ad.
func IsCompleteChain(ranges []store.Range) bool {
	for n, r := range slices.Backward(ranges) {
		if !r.From.Defined() {
			return true
		}
		if n == 0 || ranges[n-1].To != r.From {
			return false
		}
	}
	return false
}
