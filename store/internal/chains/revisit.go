package chains

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/store/internal/engine"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/state"
)

// This file moves the reprocessing requests of a publisher through their phases; see rows.Requests.

// AddRevisit requests reprocessing of a publisher's ads. If the publisher already has a request, the two are merged.
// The change becomes durable with the next sync. AddRevisit returns ErrFull if the merged request lists more than
// MaxRevisitAds ads.
func (c *Store) AddRevisit(publisher peer.ID, request rows.Revisit) error {
	if err := rows.CheckRevisit(request); err != nil {
		return err
	}
	return c.s.Change("save reprocessing request for", publisher, func(t *state.Tx) error {
		return AddRequests(t, publisher, rows.RequestsOf(request))
	})
}

// AddRequests is like AddRevisit, but runs within a transaction.
func AddRequests(t *state.Tx, publisher peer.ID, newer rows.Requests) error {
	if newer.All != nil {
		// Postings may have been lost, including those of partially written ads. Delete the resume points, so that
		// those ads start over.
		if err := DropCursors(t, publisher, rows.MaxPosition); err != nil {
			return err
		}
	}
	if a := t.Publisher(publisher).Assignment; newer.IsFetching() && a.Fill == nil && !a.Whole() {
		if err := forgetOutcome(t, publisher, newer.Fill.Top.Ad); err != nil {
			return err
		}
	}
	w := t.Requests(publisher).Add(newer)
	if err := rows.CheckRevisit(w.Revisit()); err != nil {
		return err
	}
	return t.SetRequests(publisher, w)
}

// forgetOutcome is called with the newest ad of a backfill, before the backfill starts. If that ad is Applied or Superseded, forgetOutcome
// changes its outcome to MarkedDone, as if only a previous owner had applied it.
//
// completeBackfill relies on the ad's outcome to tell whether the backfill's walk has reached the ad. An earlier outcome would mislead it,
// because the store may have applied the ad without its predecessors, for example if the ad is a removal.
func forgetOutcome(t *state.Tx, pub peer.ID, ad cid.Cid) error {
	entry, known, err := LedgerEntry(t, pub, ad)
	if err != nil || !known || entry.Verdict != rows.Applied && entry.Verdict != rows.Superseded {
		return err
	}
	return SetLedger(t, pub, rows.AdRef{Ad: ad, Pos: entry.Pos}, rows.MarkedDone, "", entry)
}

// Revisit returns a publisher's reprocessing request. ok is false if there is none. The caller must not modify
// request.Ads.
func (c *Store) Revisit(publisher peer.ID) (request rows.Revisit, ok bool, err error) {
	if err := c.s.Enter(); err != nil {
		return request, false, err
	}
	defer c.s.Exit()
	w := c.s.Known(publisher).Requests
	return w.Revisit(), !w.IsEmpty(), nil
}

// Revisits returns the publishers that have an unfinished reprocessing request, in ascending order.
func (c *Store) Revisits() (ids []peer.ID, err error) {
	err = c.forEachUnfinished(func(id peer.ID, p *state.Publisher) {
		if !p.Requests.IsEmpty() && !onlyLostAdsRemain(p) {
			ids = append(ids, id)
		}
	})
	slices.Sort(ids)
	return ids, err
}

// Reapplying returns the number of publishers that are being reprocessed. Such a publisher has ads in the reprocessing
// queue, or an unfinished request to reprocess all ads (Revisit.All).
func (c *Store) Reapplying() (int, error) {
	left, err := c.ReapplyingOf()
	return len(left), err
}

// ReapplyingOf returns the publishers that are being reprocessed, as defined by Reapplying. The map value is true if
// reprocessing is stuck because the publisher no longer serves some ads. The postings of those ads remain lost.
func (c *Store) ReapplyingOf() (map[peer.ID]bool, error) {
	left := make(map[peer.ID]bool)
	return left, c.forEachUnfinished(func(id peer.ID, p *state.Publisher) {
		lost := onlyLostAdsRemain(p)
		stillMatters := !lost || c.s.Index.LostShare() > 0
		if p.Progress.Again > 0 || p.Requests.All != nil && stillMatters {
			left[id] = lost
		}
	})
}

// forEachUnfinished calls fn for every publisher in View.Unfinished. No publisher changes during the iteration.
func (c *Store) forEachUnfinished(fn func(peer.ID, *state.Publisher)) error {
	if err := c.s.Enter(); err != nil {
		return err
	}
	defer c.s.Exit()
	c.s.View(func(v state.View) {
		for id, p := range v.Unfinished() {
			fn(id, p)
		}
	})
	return nil
}

// onlyLostAdsRemain reports whether a publisher's reprocessing request is complete, except for ads that the publisher
// no longer serves.
func onlyLostAdsRemain(p *state.Publisher) bool {
	return p.Requests.HasLostAds() && p.Requests.Phase == rows.Applying && p.Progress.Again == 0
}

// RevisitWalked records that all ads of a reprocessing request have been found in the chain and queued with AddAgain.
// requestNumber identifies the request (see Revisit.Number). The request remains stored until the queued ads are
// applied.
func (c *Store) RevisitWalked(publisher peer.ID, number uint64) error {
	return c.endWalk(publisher, number, func(w *rows.Requests) { w.Ads, w.Phase = nil, rows.Applying })
}

// RevisitGivenUp stops the search for further ads of the reprocessing request with the given number. Ads that are
// already queued are still applied, including those for Revisit.Follow.
//
// The store then reports the publisher's progress mark as its progress, instead of Revisit.Floor. It does so even if
// some skipped ads below the mark were never applied. The publisher's ranges do not change.
func (c *Store) RevisitGivenUp(publisher peer.ID, number uint64) error {
	return c.endWalk(publisher, number, func(w *rows.Requests) {
		w.Ads, w.Skipped = nil, nil
		if w.IsFetching() {
			w.Fill = nil
		}
		if w.All != nil {
			*w = w.WithShortfall(rows.AdsLost)
		}
		w.Phase = rows.Walking
		// Giving up does not cancel an All or a Follow request. Move them to the phase Applying, so that they end once the ads that are
		// already queued have been applied.
		if w.All != nil || w.Follow != nil {
			w.Phase = rows.Applying
		}
	})
}

func (c *Store) endWalk(publisher peer.ID, number uint64, change func(*rows.Requests)) error {
	return c.s.Change("finish reprocessing of", publisher, func(t *state.Tx) error {
		w := t.Requests(publisher)
		if w.Number != number || w.IsEmpty() {
			return nil
		}
		change(&w)
		if err := t.SetRequests(publisher, w); err != nil {
			return err
		}
		return advanceRequests(t, publisher)
	})
}

// advanceRequests is called when the walk of a publisher's reprocessing request ends, or an ad leaves the queue.
func advanceRequests(t *state.Tx, pub peer.ID) error {
	advance := completeRequests
	if t.Progress(pub).Again > 0 {
		advance = advanceReportedProgress
	}
	if err := advance(t, pub); err != nil {
		return err
	}
	return SettleLoans(t, pub)
}

// completeRequests ends a publisher's reprocessing request when no more ads are queued. If the request was a backfill, it records that the
// store now has the chain from its first ad. It stores a new request for any work that remains:
//
//   - a copy from another indexer that is still running,
//   - the removals and updates in the ads that follow a fetched range, and
//   - ads that the store could not reprocess, or that the walk did not reach.
//
// completeRequests does nothing until the request's chain walk has finished. Freezing the store or handing the publisher
// off restarts that walk, so skipped ads stay requested until the store accepts content again.
func completeRequests(t *state.Tx, pub peer.ID) error {
	w := t.Requests(pub)
	if w.Phase == rows.Walking {
		return nil
	}
	unreached, err := unreachedRequests(t, pub)
	if err != nil {
		return err
	}
	var left rows.Requests
	switch a := t.Publisher(pub).Assignment; {
	case w.Fill == nil, unreached.Fill != nil:
	case w.IsCopying():
		left.Fill = w.Fill
	case a.Fill != nil:
		left, err = endFetchedFill(t, pub, w.Fill.Top)
	case a.Role == rows.RoleOwner && len(a.Ranges) > 0:
		err = completeBackfill(t, a, w.Fill.Top.Ad)
	}
	if err != nil {
		return err
	}
	left.Number = w.Number + 1
	switch {
	case w.All != nil && w.All.Shortfall == rows.AdsMissed:
		left.All = &rows.AllRequest{Depth: w.All.Depth}
	case w.HasLostAds() && t.State.Index.LostShare() > 0:
		left.All, left.Phase = w.All, rows.Applying
	}
	if !unreached.IsEmpty() {
		left.Skipped, left.Fill = unreached.Skipped, cmp.Or(left.Fill, unreached.Fill)
		if left.All == nil && left.Follow == nil {
			left.Phase = rows.Applying
		}
	}
	return t.SetRequests(pub, left)
}

// unreachedRequests returns the requests whose ads the walk may have missed. A walk follows only the current branch, but the requested
// ads may be on an abandoned branch. Such requests must stay until the checkpoint has moved to the new branch, so that the store never
// reports the abandoned branch as complete.
func unreachedRequests(t *state.Tx, pub peer.ID) (unreached rows.Requests, _ error) {
	w, progress := t.Requests(pub), t.Progress(pub)
	isBackfill := w.IsFetching() && t.Publisher(pub).IsBackfilling()
	if w.Skipped == nil && !isBackfill {
		return unreached, nil
	}
	forkPoint, err := pendingForkPoint(t, pub)
	if err != nil || forkPoint == rows.MaxPosition {
		return unreached, err
	}
	if isBackfill && forkPoint < w.Fill.Top.Pos {
		unreached.Fill = w.Fill
	}
	unreached.Skipped = w.Skipped
	if w.Skipped != nil && forkPoint >= progress.Mark.Pos && w.Skipped.Floor.Pos < progress.Mark.Pos {
		unreached.Skipped = &rows.SkippedRequest{Floor: rows.StandOf(progress, rows.Requests{})}
	}
	return unreached, nil
}

// completeBackfill records that a backfill has reached the first ad of the chain. lastRequested is the newest ad that
// the backfill requested.
//
// If the walk has not applied lastRequested, the publisher may have abandoned the branch of that ad. completeBackfill then removes the ad
// from the ranges and the ledger, because the pool would otherwise assume that this store has the previous owner's content of that branch.
// It keeps the ad if it is the checkpoint and the store knows of nothing newer, because nothing then suggests a fork.
func completeBackfill(t *state.Tx, a rows.Assignment, lastRequested cid.Cid) error {
	entry, known, err := LedgerEntry(t, a.Publisher, lastRequested)
	if err != nil {
		return err
	}
	// The ad may have no ledger entry. This happens if the ads that follow it were copied from another indexer.
	notApplied := !known || entry.Verdict == rows.MarkedDone || entry.Verdict == rows.SkippedFrozen
	progress := t.Progress(a.Publisher)
	isNewest := lastRequested == progress.Mark.Ad && progress.Above+progress.Pending+progress.Scans == 0
	if notApplied && !isNewest {
		a.Ranges = slices.Clone(a.SinceAbandonedStart(t.Publisher(a.Publisher).Runs))
		a.Ranges[0].From = cid.Undef
		if known {
			err = t.Delete(t.State.KeySecret.LedgerKey(lastRequested))
		}
	}
	return errors.Join(err, t.Assign(a.Filled(cid.Undef)))
}

// MissAgain gives up reprocessing an ad that was applied before. It removes the ad from the reprocessing queue, and
// keeps the ad's content. Some of the ad's postings may still be lost, so it notes the failure in the reprocessing
// request. entriesGone is true if the publisher no longer serves the ad's entries.
//
// If the ad is not queued or was never applied, MissAgain changes nothing and returns false.
func MissAgain(t *state.Tx, pub peer.ID, ad rows.AdRef, entriesGone bool) (bool, error) {
	noted, err := hasRow(t, rows.PrefixAgain, pub, ad.Pos)
	if err != nil || !noted {
		return false, err
	}
	entry, known, err := LedgerEntry(t, pub, ad.Ad)
	if err != nil || !known || entry.Verdict != rows.Applied {
		return false, err
	}
	w := t.Requests(pub)
	if w.IsEmpty() { // earlier releases could delete the request while ads were still queued
		w.Phase = rows.Applying
	}
	shortfall := rows.AdsMissed
	if entriesGone {
		shortfall = rows.AdsLost
	}
	if err := t.SetRequests(pub, w.WithShortfall(shortfall)); err != nil {
		return false, err
	}
	if _, err := DropCursor(t, pub, ad.Pos); err != nil {
		return false, err
	}
	return true, DropAgainAt(t, pub, ad.Pos)
}

// GiveUpAgain removes an ad from the reprocessing queue. Call it when the publisher no longer serves the ad's entries.
// The ad's existing content is kept. If the store does not have that content, GiveUpAgain changes nothing and returns
// false.
func (c *Store) GiveUpAgain(publisher peer.ID, ad rows.AdRef) (kept bool, err error) {
	err = c.s.Change("abandon reprocessing an ad of", publisher, func(t *state.Tx) error {
		kept, err = MissAgain(t, publisher, ad, true)
		return err
	})
	return kept, err
}

// NoteLeaning records that a publisher depends on the content of a second publisher. This happens when both chains
// contain the same ad, and the store applied it only for the second publisher.
func NoteLeaning(t *state.Tx, publisher, dependency peer.ID) error {
	key := rows.AppendPart(rows.PeerKey(rows.PrefixLeans, dependency), publisher)
	known, err := t.Has(key)
	if err != nil || known {
		return err
	}
	return t.Set(key, nil)
}

// RevisitLeaning is called when a publisher is removed. It requests reprocessing of every other publisher that relied
// on the removed publisher's content (see NoteLeaning).
func RevisitLeaning(t *state.Tx, retired peer.ID) error {
	return engine.ScanPrefix(t.Batch, rows.PeerKey(rows.PrefixLeans, retired), func(k, _ []byte) error {
		_, p, err := rows.ParseLeansKey(k)
		if err != nil {
			return err
		}
		return errors.Join(t.Delete(k), AddRequests(t, p, rows.RequestAll()))
	})
}

// EndRevisitBelow cancels the reprocessing of the ads up to the given one, after a merge from another store has supplied their removals
// and updates. withContent is true if the merge has also supplied their content. Newer ads stay queued, because the removals in older ads
// cannot affect them. The walk for the remaining requests restarts.
func EndRevisitBelow(t *state.Tx, pub peer.ID, at rows.Stand, withContent bool) error {
	w := t.Requests(pub)
	if w.IsEmpty() || onlyLostAdsRemain(t.Publisher(pub)) {
		return nil
	}
	if !withContent {
		if err := skipQueuedAgain(t, pub, at.Pos); err != nil {
			return err
		}
	}
	w = w.Restarted()
	w.Follow = nil
	if w.Skipped != nil && withContent {
		w.Skipped = &rows.SkippedRequest{Floor: at}
	}
	newer, err := ListRefs(t.Batch, rows.PrefixAgain, pub, at.Pos, clampLimit(math.MaxInt32, t.Progress(pub).Again))
	if err != nil {
		return err
	}
	t.ChangeProgress(pub).Again = uint64(len(newer))
	start, end := rows.PeerKey(rows.PrefixAgain, pub), rows.PeerPosKey(rows.PrefixAgain, pub, at.Pos+1)
	return errors.Join(t.Batch.DeleteRange(start, end, nil), t.SetRequests(pub, w))
}

// AbandonSkipped stops requesting the skipped ads up to the given one. Their content stays missing, so the caller must exclude these ads
// from the store's ranges. The publisher must have no rows.FollowRequest.
func AbandonSkipped(t *state.Tx, pub peer.ID, upTo rows.Stand) error {
	if err := skipQueuedAgain(t, pub, upTo.Pos); err != nil {
		return err
	}
	if err := EndRevisitBelow(t, pub, upTo, true); err != nil {
		return err
	}
	w, progress := t.Requests(pub), t.Progress(pub)
	if upTo.Pos < progress.Mark.Pos || progress.Above > 0 || progress.Again > 0 {
		return nil
	}
	// The store has processed no ad after upTo, and none is queued, so no skipped ads are left to request. End the request now. Otherwise
	// only a walk would end it, and the publisher may be unreachable.
	w.Skipped = nil
	return t.SetRequests(pub, w)
}

// skipQueuedAgain changes the outcome of queued ads from Pending to SkippedFrozen. It does so for the ads in the reprocessing queue, up to
// the given position, whose content the store still needs.
//
// Call it before removing those ads from the queue. A later walk for skipped content selects only ads whose outcome is SkippedFrozen, so
// it would miss ads that had stayed Pending.
func skipQueuedAgain(t *state.Tx, pub peer.ID, upTo rows.Position) error {
	contentEnd := min(t.Stand(pub).Pos, t.StoppedAt(pub))
	queued, err := ListRefs(t.Batch, rows.PrefixAgain, pub, contentEnd, clampLimit(math.MaxInt32, t.Progress(pub).Again))
	if err != nil {
		return err
	}
	for _, ad := range queued {
		entry, known, err := LedgerEntry(t, pub, ad.Ad)
		if err == nil && known && entry.Verdict == rows.Pending && ad.Pos <= upTo {
			err = SetLedger(t, pub, ad, rows.SkippedFrozen, "", entry)
		}
		if err != nil {
			return err
		}
	}
	return nil
}
