package roles

import (
	"cmp"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/chains"
	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// DisclaimRanges durably drops a holder's ranges and spans, so that the pool fetches them again. The store keeps its content, and
// reports it as a tail that extends to the newest advertisement that it has read.
func (c Fills) DisclaimRanges(publisher peer.ID, at time.Time) error {
	return c.s.AdministerPeer("give up the ranges of", publisher, func(t *state.Tx) error {
		if t.Publisher(publisher).Assignment.Role != rows.RoleHolder {
			return engine.ErrNotFound
		}
		if err := cancelFill(t, publisher); err != nil {
			return err
		}
		// Cancel any request to reprocess all ads. Such a request would make the store fetch the whole chain again after a takeover.
		// Until that takeover, the request would also make the store refuse to fill any range.
		if w := t.Requests(publisher); w.All != nil {
			w.All = nil
			if err := t.SetRequests(publisher, w.Restarted()); err != nil {
				return err
			}
		}
		a := t.Publisher(publisher).Assignment
		newest, err := chains.NewestReadBelow(t.Batch, publisher, t.Progress(publisher), rows.MaxPosition)
		if err != nil {
			return err
		}
		if last := cmp.Or(newest.Ad, a.Stop.Ad); last.Defined() {
			a.Above = []cid.Cid{last, last}
		}
		a.Ranges, a.Spans, a.Tail, a.Claimed, a.Time = nil, nil, 0, false, at
		return t.Assign(a)
	})
}
