package backfill

import (
	"errors"
	"slices"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/indexer/internal/copies"
	"github.com/signpost-index/signpost/indexer/internal/liveness"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/storeapi"
	"github.com/signpost-index/signpost/store"
)

var errNoSecret = errors.New("copying content that the publisher no longer serves requires the pool's --index-secret")

// RequestBackfills requests the content of the publishers' older ads, which this indexer does not store yet. If the
// indexer already has a whole chain, it instead requests any content that the publisher no longer serves. It returns an error or
// nil for each publisher.
func (c *Copier) RequestBackfills(publishers []peer.ID) map[peer.ID]error {
	if len(publishers) == 0 {
		return nil
	}
	defer wait.Wake(c.wake)
	wasComplete := make(map[peer.ID]bool, len(publishers))
	for _, id := range publishers {
		before, _ := c.cfg.Store.Assignment(id)
		wasComplete[id] = IsCompleteChain(before.Ranges)
	}
	errs := make(map[peer.ID]error, len(publishers))
	for n, err := range storeapi.Of(c.cfg.Store).Bulk.BackfillByCopy(publishers) {
		id := publishers[n]
		if err == nil {
			err = c.completeRequest(id, wasComplete[id])
		}
		errs[id] = err
	}
	return errs
}

// completeRequest handles a publisher that may already have had a request, or its whole chain.
func (c *Copier) completeRequest(publisher peer.ID, wasComplete bool) error {
	w, _, err := c.cfg.Store.Revisit(publisher)
	switch {
	case err != nil:
		return err
	case w.Fill:
		return storeapi.Of(c.cfg.Store).Bulk.FillByCopy(publisher, w.Top.Ad, true)
	case !wasComplete:
		return nil // a sync that was already running has fetched the ads
	case len(c.cfg.IndexSecret) == 0:
		return errNoSecret
	}
	return storeapi.Of(c.cfg.Store).Bulk.FillOffChain(publisher)
}

// PendingBackfills lists the pending backfill requests that should be fulfilled by copying from another indexer. A
// request is listed if it is marked for copying, or if its publisher is unavailable.
func (c *Copier) PendingBackfills() (all []copies.Part) {
	st := c.cfg.Store
	ids, err := st.Revisits()
	if err != nil || st.Frozen() {
		return nil
	}
	for _, id := range ids {
		w, _, err := st.Revisit(id)
		a, ok := st.Assignment(id)
		fill, oneRange := storeapi.Of(st).Bulk.FillOf(id)
		if err != nil || !ok || a.Role != store.RoleOwner && !oneRange || !w.Fill || !w.Copied && !c.PublisherUnavailable(id) {
			continue
		}
		all = append(all, copies.Part{
			Publisher: id, Top: w.Top.Ad, Pos: uint64(w.Top.Pos), Since: st.ProgressSummary(id).Mark, Opened: a.Time,
			OnlyLeft: !oneRange && IsCompleteChain(a.Ranges), OneRange: oneRange, Stops: fill.Stops, KeepsRoom: fill.KeepsRoom,
		})
	}
	return all
}

// requestEnded reports whether the backfill request for the chain part p no longer exists. If the indexer has given up
// the publisher and become its owner again, an identical request is still a new one. The running copy would miss the
// changes that were made in between.
func (c *Copier) requestEnded(p copies.Part) bool {
	w, _, err := c.cfg.Store.Revisit(p.Publisher)
	a, _ := c.cfg.Store.Assignment(p.Publisher)
	return err == nil && !(w.Fill && w.Copied && w.Top.Ad.Equals(p.Top) && (p.Opened.IsZero() || p.Opened.Equal(a.Time)))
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

// foundUnavailable returns the assigned publishers that are unavailable, except for new ones that are still waiting for their first
// sync. Most of those will respond, and copying their content instead would cost a scan of another indexer's store.
func (c *Copier) foundUnavailable() []peer.ID {
	return slices.DeleteFunc(slices.Clone(c.unavailable.Current()), c.cfg.Untried)
}

// IsCompleteChain reports whether the stored ranges of ads cover the chain from its first ad, without gaps.
func IsCompleteChain(ranges []store.Range) bool {
	for n, r := range slices.Backward(ranges) {
		if !r.From.Defined() || n == 0 || !ranges[n-1].To.Equals(r.From) {
			return !r.From.Defined()
		}
	}
	return false
}
