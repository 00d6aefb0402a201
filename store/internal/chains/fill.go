package chains

import (
	"errors"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file ends the requests that fill one range of a chain (rows.Fill).

// EndFill ends the fill of a range, and records the spans that the fill has stored. The caller must clear Requests.Fill afterwards.
func EndFill(t *state.Tx, pub peer.ID, stored ...rows.Span) error {
	a := t.Publisher(pub).Assignment
	if a.Fill == nil {
		return nil
	}
	for _, s := range stored {
		s.Filled, s.Slot = true, a.Fill.Slot
		a = a.WithSpan(s)
	}
	if a.Role == rows.RoleHolder && len(stored) > 0 {
		// Other members compare a holder's content again only when Assignment.Time changes, so the new spans require a new time.
		a.Time = time.Now()
	}
	a.Fill = nil
	return t.Assign(a)
}

// cancelMisplacedFill cancels the running fill of a range if a walk has moved the range's last ad (FillRequest.Top) to a higher position,
// which can happen after a fork. The assigner then requests the range again.
//
// The fill would still store its content at the old, lower position. Removals that precede the range's last ad in the chain could then
// have higher positions than that content, and would wrongly delete it.
func cancelMisplacedFill(t *state.Tx, pub peer.ID, walked []rows.AdRef) error {
	w := t.Requests(pub)
	isMoved := func(ad rows.AdRef) bool { return ad.Ad == w.Fill.Top.Ad && ad.Pos > w.Fill.Top.Pos }
	if w.Fill == nil || t.Publisher(pub).Assignment.Fill == nil || !slices.ContainsFunc(walked, isMoved) {
		return nil
	}
	w.Fill = nil
	return errors.Join(EndFill(t, pub), t.SetRequests(pub, w.Restarted()))
}

// Narrowed returns s with a more exact s.First, if s is a copied span and the ledger now has the position of s.From, the ad just before
// the span.
//
// If the store had not read s.From when it recorded the span, s.First is only a lower bound. A later walk may then have given s.From and
// older ads positions between s.First and s.Last. Narrowed raises s.First above s.From, so that the span excludes those ads.
func Narrowed(t *state.Tx, pub peer.ID, s rows.Span) (rows.Span, error) {
	before, known, err := LedgerEntry(t, pub, s.From)
	if known && s.First <= before.Pos && before.Pos < s.Last && before.Pos != s.Slot && s.Copied {
		s.First = before.Pos + 1
	}
	return s, err
}

// endFetchedFill ends a fill from the publisher once all of its queued ads are applied. It returns a request for the removals and
// updates of the ads after the range, because those ads may have changed the metadata of the fetched content.
func endFetchedFill(t *state.Tx, pub peer.ID, top rows.AdRef) (updates rows.Requests, err error) {
	fill := t.Publisher(pub).Assignment.Fill
	// The walk has finished without reaching the start of the range, so the chain does not contain the range.
	if fill.First == 0 {
		return updates, EndFill(t, pub)
	}
	span := rows.Span{Range: rows.Range{From: fill.From, To: top.Ad}, First: fill.First, Last: top.Pos}
	return updatesAfter(t, pub, top), EndFill(t, pub, span)
}

// updatesAfter returns a request for the removals and updates between an ad and the checkpoint. The request is empty unless the ad is
// older than the checkpoint.
func updatesAfter(t *state.Tx, pub peer.ID, ad rows.AdRef) rows.Requests {
	mark := t.Progress(pub).Mark
	if mark.Pos <= ad.Pos {
		return rows.Requests{}
	}
	return rows.RequestFollow(rows.AdRef{Ad: mark.Ad, Pos: mark.Pos}, ad)
}

// InterruptFetch ends a fill from the publisher before it is complete. The ads that the store has applied at either end of the range
// become spans, so that the pool needs to fill only the rest.
func InterruptFetch(t *state.Tx, pub peer.ID) error {
	w, fill := t.Requests(pub), t.Publisher(pub).Assignment.Fill
	if fill == nil || !w.IsFetching() {
		return nil
	}
	onlyFill := w.All == nil && w.Skipped == nil && w.Follow == nil && len(w.Ads) == 0
	next := w
	var stored []rows.Span
	if onlyFill && w.Phase == rows.Applying && fill.First != 0 {
		var err error
		if stored, err = appliedEnds(t, pub, *fill, w.Fill.Top); err != nil {
			return err
		}
	}
	if len(stored) > 0 {
		next = updatesAfter(t, pub, rows.AdRef{Ad: stored[0].To, Pos: stored[0].Last})
	}
	next.Fill, next.Number = nil, w.Number
	return errors.Join(EndFill(t, pub, stored...), t.SetRequests(pub, next.Restarted()))
}

// appliedEnds returns the parts at either end of a range that a fetch has already applied, as up to two spans. They consist of the ads
// before the oldest ad that is still queued, and the ads after the newest one:
//
//	✓ ✓ ✓ · ✓ · ✓ ✓        ✓ applied   · queued
//	└───┘       └─┘        the two spans
//
// The walk must have queued the whole range. appliedEnds ignores queued ads outside the range, which may remain from an earlier request.
func appliedEnds(t *state.Tx, pub peer.ID, fill rows.Fill, top rows.AdRef) (ends []rows.Span, _ error) {
	newest, err := NewestAd(t.Batch, rows.PrefixAgain, pub, fill.First-1, top.Pos+1)
	if err != nil {
		return nil, err
	}
	if !newest.Ad.Defined() {
		return []rows.Span{{Range: rows.Range{From: fill.From, To: top.Ad}, First: fill.First, Last: top.Pos}}, nil
	}
	queued, err := ListRefs(t.Batch, rows.PrefixAgain, pub, fill.First-1, 1)
	if err != nil {
		return nil, err
	}
	if oldest := queued[0]; fill.First < oldest.Pos {
		ends = append(ends, rows.Span{Range: rows.Range{From: fill.From, To: oldest.Prev}, First: fill.First, Last: oldest.Pos - 1})
	}
	if newest.Pos < top.Pos {
		ends = append(ends, rows.Span{Range: rows.Range{From: newest.Ad, To: top.Ad}, First: newest.Pos + 1, Last: top.Pos})
	}
	return ends, nil
}
