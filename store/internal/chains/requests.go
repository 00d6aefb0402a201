package chains

import (
	"context"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// Revisit is a request to fetch some of a publisher's advertisements again, although they already have an outcome.
type Revisit struct {
	// All asks for the whole chain, including the multihashes of the existing items.
	All bool
	// Ads lists rejected advertisements; see reconcile.Reader.RequeueAll. It is ignored if All is set.
	Ads []cid.Cid
}

// SetMark treats an advertisement and all older ones as done.
func (c *Store) SetMark(publisher peer.ID, ad cid.Cid) error { return c.reader.Exclude(publisher, ad) }

// AddRevisit asks the reader to fetch advertisements of a publisher again.
func (c *Store) AddRevisit(publisher peer.ID, request Revisit) error {
	if request.All {
		return c.reader.Resync(publisher, true)
	}
	return c.reader.RequeueAll(publisher, request.Ads)
}

// Revisit returns a publisher's request for all advertisements. ok is false unless one is unfinished, or has lost some.
func (c *Store) Revisit(publisher peer.ID) (request Revisit, ok bool, err error) {
	head := c.reader.Logs.Head(publisher)
	request.All = head.Refill || head.Reading.RefillFailed
	return request, request.All, nil
}

// Revisits returns the publishers that have an unfinished request for all advertisements, or a backlog that a thaw has made due.
func (c *Store) Revisits() ([]peer.ID, error) {
	publishers := c.reader.Logs.Refilling()
	for publisher := range c.thawed.Range {
		publishers = append(publishers, publisher.(peer.ID))
	}
	slices.Sort(publishers)
	return slices.Compact(publishers), nil
}

// ReapplyingOf returns the publishers whose advertisements are being fetched again. The value is true if that has failed for a part of
// the content, while the store has lost postings.
func (c *Store) ReapplyingOf() (map[peer.ID]bool, error) {
	left := make(map[peer.ID]bool)
	if err := c.s.Enter(); err != nil {
		return nil, err
	}
	isDamaged := c.s.Index.LostShare() > 0
	c.s.Exit()
	if isDamaged { // each poll of the indexer gets here, and Select visits all logs
		for _, publisher := range c.reader.Logs.Select(func(head *rows.LogHead) bool { return head.Reading.RefillFailed }) {
			left[publisher] = true
		}
	}
	for _, publisher := range c.reader.Logs.Refilling() {
		left[publisher] = false
	}
	return left, nil
}

// RemoveProvider durably removes a provider's registry entry, extended providers and records, including relayed ones. It takes time in
// proportion to the number of the provider's items. known reports whether the store had any data for the provider.
//
// Only a resync brings the removed content back. Advertisements that are stored later create new records.
func (c *Store) RemoveProvider(provider peer.ID) (known bool, err error) {
	if err := rows.CheckPeer("provider", provider); err != nil {
		return false, err
	}
	hadItems := false
	for {
		var hasItems bool
		err := c.s.ChangeNow("remove provider "+provider.String(), func(t *state.Tx) (err error) {
			contexts, _, err := records.ContextsOf(t, provider, nil, 1)
			if hasItems = len(contexts) > 0; err != nil || hasItems {
				return err // the rest would hide those items behind the back of their logs
			}
			known, err = records.RemoveEmptyProvider(t, provider, hadItems)
			return err
		})
		if err != nil || !hasItems {
			return known || hadItems, err
		}
		hadItems = true
		if err := c.reader.DeleteProvider(context.Background(), provider); err != nil {
			return false, err
		}
	}
}
