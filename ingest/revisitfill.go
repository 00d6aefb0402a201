package ingest

import (
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/internal/storeapi"
)

// A pool fetches a range of a chain from the publisher if no member has it any more (storeapi.FillRequest). The reprocessing walk still
// starts at the newest ad, because it needs the removals. It queues only the ads from the top of the range to the first stop.

// fetchedRange is the progress of a reprocessing walk through a requested range.
type fetchedRange struct {
	stops   []cid.Cid
	reached bool // the walk has reached the top of the range
}

// trackRange is called before the walk examines rv.next. It notes when the walk enters the requested range, and ends that part of the
// request when the walk leaves it.
func (rv *revisit) trackRange(s *session) error {
	if rv.fill == nil || !rv.request.Fill {
		return nil
	}
	if !rv.fill.reached {
		rv.fill.reached = rv.sameAd(rv.next, rv.request.Top.Ad)
		return nil
	}
	from := rv.next
	if i := slices.IndexFunc(rv.fill.stops, func(stop cid.Cid) bool { return rv.sameAd(stop, rv.next) }); i >= 0 {
		from = rv.fill.stops[i]
	} else if rv.next.Defined() {
		return nil
	}
	rv.request.Fill = false
	return storeapi.Of(s.i.cfg.Store).Bulk.FillWalked(s.publisher, rv.request.Number, from, uint64(rv.above))
}
