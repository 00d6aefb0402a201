package ingest

import (
	"errors"
	"slices"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// An indexer that gives up an ad at a gap also gives up the older ads behind it, which it has never seen. Only the rejected ad
// records that they are missing. A reprocessing walk that requeues such an ad therefore continues through the unknown ads, and
// requeues the ad only together with them. If the walk fails before that, the replica still counts as incomplete.

// maxHiddenAds limits the number of ads behind one gap that a reprocessing walk keeps in memory. If there are more, the walk queues only
// the oldest ones. Those are then known, so each further pass ends earlier.
const maxHiddenAds = 1 << 20

// errNextPass means that a reprocessing walk must start again, to find the ads behind a gap that it has not kept.
var errNextPass = errors.New("the advertisements behind a gap need another pass")

// openedGap is a requested ad that was given up at a gap, with the older ads that the walk has found behind it.
type openedGap struct {
	ref        store.AdRef
	ad         *schema.Advertisement
	superseded bool
	hidden     []store.AdRef // newest first
	incomplete bool          // hidden lacks the newest ads
	stops      []store.Range // the indexer's ranges; ads before their starts belong to other indexers
}

// add appends an older ad to gap.hidden. If that has reached the limit, add first discards its newer half.
func (gap *openedGap) add(ref store.AdRef, limit int) {
	if len(gap.hidden) >= limit {
		gap.hidden = slices.Delete(gap.hidden, 0, limit/2)
		gap.incomplete = true
	}
	gap.hidden = append(gap.hidden, ref)
}

// openGap sets rv.gap if a requested ad was given up and its predecessor is unknown, and reports whether it has done so.
func (rv *revisit) openGap(s *session, at visitedAd, gap openedGap) (bool, error) {
	if !gap.ref.Prev.Defined() || at.state.Verdict != store.Rejected || !rejected.WasGivenUp(at.state.Reason) {
		return false, nil
	}
	_, known, err := s.i.cfg.Store.AdState(gap.ref.Prev)
	if err != nil || known {
		return false, err
	}
	role, _, err := s.i.cfg.Store.RoleState(s.publisher)
	if err != nil {
		return false, err
	}
	gap.stops = role.Ranges
	rv.gap = &gap
	return true, nil
}

// closeGap queues the ads of rv.gap if rv.next is no longer one of the unknown ads behind it.
func (rv *revisit) closeGap(s *session) error {
	gap := rv.gap
	if rv.next.Defined() && !slices.ContainsFunc(gap.stops, func(r store.Range) bool { return r.From == rv.next }) {
		_, known, err := s.i.cfg.Store.AdState(rv.next)
		if err != nil || !known {
			return err
		}
	}
	// Queue the oldest ads first, so that a walk that is repeated after a crash finds the rest.
	for len(gap.hidden) > 0 {
		newer := max(len(gap.hidden)-scanBatch, 0)
		if err := rv.queue(s, gap.hidden[newer:], true); err != nil {
			return err
		}
		gap.hidden = gap.hidden[:newer]
	}
	if gap.incomplete {
		return errNextPass
	}
	if err := rv.requeue(s, gap.ref, gap.ad, gap.superseded); err != nil {
		return err
	}
	delete(rv.wanted, gap.ref.Ad)
	rv.gap = nil
	return nil
}
