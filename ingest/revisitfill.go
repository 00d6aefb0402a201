package ingest

import (
	"context"
	"slices"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/store"
)

// A pool fetches a range of a chain from the publisher if no member has it any more (store.Transfer). The reprocessing walk still
// starts at the newest ad, because it needs the removals. It queues only the ads from the top of the range to the first stop.
//
// If the publisher has lost an ad within the range, the range starts after that ad. If the walk cannot even reach the top, it reports a
// gap, and package backfill ends the transfer.

// fetchedRange is the progress of a reprocessing walk through a requested range.
type fetchedRange struct {
	stops   []cid.Cid
	inSpan  func(store.Position) bool // see store.Bulk
	probed  bool                      // the publisher has served the top of the range
	reached bool                      // the walk has reached the top of the range
}

// probeTop loads the top of the requested range, unless the walk has done so before. If the publisher has lost that ad, the error
// saves a walk through all newer ones.
func (rv *revisit) probeTop(ctx context.Context, s *session) error {
	if rv.fill == nil || rv.fill.probed {
		return nil
	}
	if _, isKey := store.KeyOfAd(rv.request.Top.Ad); isKey {
		return nil // only the walk can find the ad's CID
	}
	_, _, err := s.loadAd(ctx, rv.request.Top.Ad)
	rv.fill.probed = err == nil
	return err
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
	if i := slices.IndexFunc(rv.fill.stops, func(stop cid.Cid) bool { return rv.sameAd(stop, rv.next) }); i >= 0 {
		return rv.endRange(s, rv.fill.stops[i])
	}
	if !rv.next.Defined() {
		return rv.endRange(s, cid.Undef)
	}
	return nil
}

// isWithinRange reports whether an ad that the walk has reached belongs to the requested range, and is not its top.
func (rv *revisit) isWithinRange(ad cid.Cid) bool {
	if rv.fill == nil || !rv.request.Fill {
		return false
	}
	return rv.fill.reached && !rv.sameAd(ad, rv.request.Top.Ad)
}

// isStoredOutsideRange reports whether an ad of the requested range has its content in another span, above the positions of that range.
// The ad must then be fetched again, because a copy of the range selects the content by its positions.
func (rv *revisit) isStoredOutsideRange(at visitedAd) bool {
	isAbove := at.state.Verdict == store.Applied && at.state.Pos > rv.request.Top.Pos
	return rv.fill != nil && isAbove && rv.fill.inSpan(at.state.Pos)
}

// endRange records that the fetched range starts after the given ad, which precedes the one that the walk has examined last.
func (rv *revisit) endRange(s *session, from cid.Cid) error {
	rv.request.Fill = false
	return s.i.cfg.Store.Bulk.FillWalked(s.publisher, rv.request.Number, from, uint64(rv.above))
}
