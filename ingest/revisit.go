package ingest

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

// allAds exceeds the length of any chain.
const allAds = math.MaxInt32

// errNoPositions stops a reprocessing walk that has reached the lowest position, although the chain continues.
var errNoPositions = errors.New("no sequence numbers are left for older advertisements")

// errOlder ends a reprocessing walk that has reached ads which another indexer ingested before a handoff. Those ads
// cannot be reprocessed here. The error is reported only if the index is damaged, because their multihashes may then be
// lost.
var errOlder = errors.New("older advertisements cannot be reprocessed, because they precede a part of the chain that another " +
	"indexer ingested")

// revisit is a reprocessing walk, which carries out a request to apply ads again. It follows the publisher's chain
// backward from the newest ad that this indexer knows. It queues the requested ads (see revisit.selects), which keep
// their positions.
//
// The walk sees newer ads first, so it can omit the ads that a newer removal supersedes. The queued ads can therefore
// be applied in any order.
//
// The request and the queued ads are stored on disk, but the progress of the walk is not. After a restart, the walk
// starts again from the newest ad. Its memory is bounded, however long the chain is.
//
// Only the worker's goroutine or its session's scanner uses a revisit.
type revisit struct {
	request     store.Revisit  // the request; maySelectOlder clears the flags of its completed parts
	pending     bool           // queued ads are reported as pending until they are applied
	entireChain bool           // the walk covers the entire chain
	last        cid.Cid        // the ad examined last
	next        cid.Cid        // the ad to examine next
	above       store.Position // position of the ad examined last
	n           int            // number of ads examined
	wanted      map[cid.Cid]bool
	readmit     int           // upper bound of the older ads that the policy had rejected and now allows
	removed     removedSet    // contexts that newer ads have removed
	again       []store.AdRef // ads to reprocess that are not yet on disk
	trouble     store.Trouble // retry state of the ad to examine next
	blocked     bool          // that ad is reported as a gap; see mustComplete
	began       cid.Cid       // the ad at which the walk started
	missing     cid.Cid       // the ad that could not be loaded, if that made the walk restart
	jumped      bool          // the walk has left out a section of the chain; see jumpOverUnread
	gap         *openedGap    // set while the walk is behind a gap; see revisitgap.go
	fill        *fetchedRange // set if the request is for one range; see revisitfill.go
	// hasFilled is true if the store has filled a range. It can then have content that is older than ads which it has skipped.
	hasFilled bool
	sameAd    func(a, b cid.Cid) bool   // see store.Bulk
	borrows   func(store.Position) bool // see store.Bulk
	// recovered is closed if the store may have lost the ads and removals that the walk has written.
	recovered <-chan struct{}
}

// dropRevisit discards the progress of the worker's reprocessing walk, if there is one.
func (w *worker) dropRevisit() {
	if w.revisit == nil {
		return
	}
	if w.revisit.removed.spilled {
		_ = w.i.reprocessing().ClearRemoved(w.publisher) // after an error, the next walk or restart deletes the rows
	}
	w.i.reprocessing().SetGap(w.publisher, store.ReprocessingGap{})
	w.revisit = nil
}

// dueRevisit returns the publisher's reprocessing walk if the walk can make progress now, and nil otherwise.
func (s *session) dueRevisit() (*revisit, error) {
	if s.i.reader != nil {
		return nil, nil // ordinary walks read a log's chain again
	}
	st := s.i.cfg.Store
	wish, ok, err := st.Revisit(s.publisher)
	if err != nil {
		return nil, err
	}
	if wish.Copied { // the missing ads are copied from another indexer, so the walk need not fetch them
		wish.Fill = false
	}
	spans := st.Bulk
	transfer, hasTransfer := spans.TransferOf(s.publisher)
	fillsRange := wish.Fill && hasTransfer && transfer.Extent == store.OneRange
	if !ok || !needsWalk(wish) || !s.mayStore(wish, fillsRange) {
		s.w.dropRevisit()
		return nil, nil
	}
	rv := s.w.revisit
	if rv == nil || rv.isOutdated(s, wish) {
		missing := cid.Undef
		if rv != nil {
			missing = rv.missing
		}
		s.w.dropRevisit()
		newest, ok, err := st.Newest(s.publisher)
		if err != nil {
			return nil, err
		}
		if !ok { // the indexer knows no ad of this chain yet
			newest.Pos = 0
		}
		backfills, resyncs := wish.Fill && !fillsRange, wish.All && wish.Depth == 0
		rv = &revisit{request: wish, pending: wish.Fill || wish.Skipped || wish.Follow, entireChain: backfills || resyncs,
			began: newest.Ad, missing: missing, next: newest.Ad, above: newest.Pos + 1, wanted: make(map[cid.Cid]bool),
			sameAd: spans.SameAd, recovered: s.recovered}
		rv.borrows = func(pos store.Position) bool { return spans.Borrows(s.publisher, uint64(pos)) }
		if fillsRange {
			inSpan := func(pos store.Position) bool { return spans.InSpan(s.publisher, uint64(pos)) }
			rv.fill = &fetchedRange{stops: transfer.Stops, inSpan: inSpan}
		}
		if wish.Follow {
			role, _, err := st.RoleState(s.publisher)
			if err != nil {
				return nil, err
			}
			rv.hasFilled = role.Filled
		}
		for _, ad := range wish.Ads {
			if ad == rejected.ByPolicy {
				rv.readmit = s.countReadmitted()
			} else {
				rv.wanted[ad] = true
			}
		}
		s.w.revisit = rv
	}
	isBackingOff := rv.trouble.Next.After(time.Now()) && s.repair == nil
	if isBackingOff || s.pub.Load() == nil {
		return nil, nil
	}
	return rv, nil
}

// needsWalk reports whether a request has ads that no walk has queued yet.
func needsWalk(w store.Revisit) bool {
	return !w.Walked && (selectsRange(w) || len(w.Ads) > 0)
}

// selectsRange reports whether a request asks for a part of the chain, as opposed to single ads.
func selectsRange(w store.Revisit) bool { return w.All || w.Skipped || w.Fill || w.Follow }

// mayStore reports whether the store accepts what a request would apply. fillsRange is true if w.Fill asks for one range, which a holder
// accepts too.
func (s *session) mayStore(w store.Revisit, fillsRange bool) bool {
	st := s.i.cfg.Store
	backfills := w.Fill && !fillsRange
	resyncs := w.All && !w.Follow // removals must not wait until the store accepts content
	switch {
	case s.i.skims(s.publisher):
		return false
	case w.Skipped || backfills || resyncs:
		return st.Takes(s.publisher)
	}
	return !fillsRange || !st.Frozen()
}

// isOutdated reports whether the walk must start again for the current request. After Ingester.Skip has ended a request, the next one may
// get the same number.
func (rv *revisit) isOutdated(s *session, current store.Revisit) bool {
	wasSkipped := rv.blocked && !s.i.reprocessing().Gap(s.publisher).Ad.Defined()
	return rv.request.Number != current.Number || rv.recovered != s.recovered || wasSkipped
}

// countReadmitted returns an upper bound of the publisher's ads that the policy had rejected and now allows.
func (s *session) countReadmitted() int {
	if ads, exact := s.i.cfg.Store.Rejections.Lifted(s.publisher, s.i.cfg.MayPublish, s.i.cfg.MaySign); exact {
		return ads
	}
	return allAds
}

// run continues the walk until it is complete, the session's time slice ends, or a new sync request is due.
func (rv *revisit) run(ctx context.Context, s *session) error {
	if err := rv.probeTop(ctx, s); err != nil {
		return rv.handleLoadError(ctx, s, rv.request.Top.Ad, err)
	}
	for n := 0; ; n++ {
		yields := n >= minWalkAds && s.shouldYield()
		if yields || s.i.skims(s.publisher) {
			return rv.flushQueued(s)
		}
		done, err := rv.step(ctx, s)
		switch {
		case err == nil && !done:
			if rv.blocked {
				s.i.reprocessing().SetGap(s.publisher, store.ReprocessingGap{})
			}
			rv.trouble, rv.blocked = store.Trouble{}, false
		case errors.Is(err, errNextPass):
			return rv.restart(s)
		case err == nil, errors.Is(err, errOlder):
			return rv.end(s, err)
		default:
			return rv.handleLoadError(ctx, s, rv.next, err)
		}
	}
}

// restart makes the walk start again from the newest ad.
func (rv *revisit) restart(s *session) error {
	if err := rv.flushQueued(s); err != nil {
		return err
	}
	s.w.dropRevisit()
	return nil
}

// step examines the next ad. It returns true if no ad was left to examine.
func (rv *revisit) step(ctx context.Context, s *session) (done bool, err error) {
	if rv.request.Depth > 0 && rv.next == s.w.limit.stop { // see SyncOptions.StopAt
		rv.request.All = false
	}
	if rv.gap != nil {
		if err := rv.closeGap(s); err != nil {
			return false, err
		}
	}
	if err := rv.trackRange(s); err != nil {
		return false, err
	}
	if err := rv.endFollowAtFork(s); err != nil {
		return false, err
	}
	if !rv.maySelectOlder() || !rv.next.Defined() {
		return true, nil
	}
	st, ok, err := s.i.cfg.Store.AdState(rv.next)
	if err != nil {
		return false, err
	}
	at := visitedAd{ad: rv.next, state: st, known: ok}
	if !ok && rv.request.All { // another publisher may have had the same ads, and its release invalidates their states
		if ok, err = s.i.reprocessing().IsOrphaned(s.publisher, rv.next); err != nil {
			return false, err
		}
	}
	var ad *schema.Advertisement
	wantsUnknown := rv.request.Follow || rv.request.Fill || rv.gap != nil
	if !ok && !wantsUnknown {
		if jumped, err := rv.jumpOverUnread(s); jumped || err != nil {
			return false, err
		}
		if ad, err = rv.loadUnrecorded(ctx, s); ad == nil {
			return true, err
		}
	}
	at.pos = rv.position(at, s.publisher)
	if at.pos == 0 {
		return false, errNoPositions
	}
	if ad == nil {
		if ad, _, err = s.prefetcher.loadAd(ctx, rv.next, nil); err != nil {
			return false, err
		}
	}
	at.bare, at.removal = ad.IsRm || ad.Entries == schema.NoEntries, ad.IsRm
	if err := rv.examine(s, at, ad); err != nil {
		return false, err
	}
	if rv.entireChain && !rv.jumped && s.i.cfg.Walked != nil {
		s.i.cfg.Walked(s.publisher, rv.next, rv.last)
	}
	rv.last, rv.next, rv.above = rv.next, ad.PreviousID, at.pos
	rv.n++
	return false, nil
}

// jumpOverUnread is called when the next ad is unknown. If that ad is above the checkpoint, it belongs to a section of the chain that
// the indexer has yet to read. The walk then continues at the newest known ad before that section, and jumpOverUnread returns true.
func (rv *revisit) jumpOverUnread(s *session) (bool, error) {
	older, ok, err := s.i.cfg.Store.NewestBelow(s.publisher, rv.above)
	if err != nil || !ok {
		return false, err
	}
	rv.next, rv.above, rv.jumped = older.Ad, older.Pos+1, true
	if _, known, err := s.i.cfg.Store.AdState(older.Ad); err != nil || !known {
		return false, err // a checkpoint from another indexer has no ledger entry
	}
	return true, nil
}

// loadUnrecorded is called when the next ad is unknown, and is below the checkpoint. It returns that ad if a newer removal supersedes it,
// because a backfill does not record such ads. Otherwise the walk has left the store's part of the chain, and the result is nil.
func (rv *revisit) loadUnrecorded(ctx context.Context, s *session) (*schema.Advertisement, error) {
	role, _, err := s.i.cfg.Store.RoleState(s.publisher)
	if err != nil {
		return nil, err
	}
	if !rv.removed.isEmpty() && len(role.Ranges) > 0 && !role.Ranges[0].From.Defined() {
		ad, _, err := s.prefetcher.loadAd(ctx, rv.next, nil)
		superseded := false
		if err == nil {
			superseded, err = rv.removed.supersedes(s, ad)
		}
		isLost := err != nil && ctx.Err() == nil && kindOf(err) == kindBlock
		if err != nil && !isLost {
			return nil, err
		}
		if superseded {
			return ad, nil
		}
	}
	if rv.entireChain && len(role.Ranges) > 1 && s.i.cfg.Store.Condition().LostShare > 0 {
		return nil, errOlder
	}
	return nil, nil
}

// end finishes the reprocessing request. If err is not nil or a requested ad was not found, it stores the problem as
// the publisher's last error.
func (rv *revisit) end(s *session, err error) error {
	if nerr := errors.Join(rv.flushQueued(s), s.checkNotRecovered()); nerr != nil {
		return nerr
	}
	givenUp := err != nil
	for ad := range rv.wanted {
		err = errors.Join(err, fmt.Errorf("requeue %s: %w", ad, ErrNotInChain))
	}
	ended := s.i.cfg.Store.RevisitWalked
	if givenUp {
		ended = s.i.cfg.Store.RevisitGivenUp
	}
	if derr := ended(s.publisher, rv.request.Number); derr != nil {
		return derr
	}
	s.w.dropRevisit()
	if err == nil {
		s.i.log.Info("ads reprocessed", "publisher", s.publisher, "ads", rv.n)
		return nil
	}
	s.gaveUp = true
	s.i.log.Warn("not all ads could be reprocessed", "publisher", s.publisher, "ads", rv.n, "err", err)
	return s.i.cfg.Store.SetError(s.publisher, err.Error(), time.Now())
}

// handleLoadError handles an ad that could not be loaded. Depending on the error, it ends the session, restarts the
// walk, shortens the requested range, gives up, or schedules a retry.
func (rv *revisit) handleLoadError(ctx context.Context, s *session, ad cid.Cid, err error) error {
	if nerr := rv.flushQueued(s); nerr != nil || ctx.Err() != nil {
		return errors.Join(nerr, ctx.Err())
	}
	now, k := time.Now(), kindOf(err)
	switch {
	case k == kindLocal, s.repair != nil:
		return err
	case k == kindTransport:
		return unreachableError{err}
	case ad != rv.missing && s.hasOtherBranch(rv, ad):
		return nil
	case rv.isWithinRange(ad):
		return rv.endRange(s, ad)
	case rv.isResyncAtSkippedAd(s, ad), shouldGiveUp(rv.trouble, k, now, s.i.cfg.GiveUpAfter) && !rv.mustComplete(s):
		return rv.end(s, fmt.Errorf("given up at %s: %w", ad, err))
	}
	rv.trouble = nextTrouble(rv.trouble, err, k, now, s.i.cfg.AdRetryMin, s.i.cfg.AdRetryMax)
	if rv.mustComplete(s) {
		rv.blocked = true
		s.i.reprocessing().SetGap(s.publisher, store.ReprocessingGap{Ad: ad, Reason: rv.trouble.Reason, Request: rv.request.Number})
	}
	return s.i.cfg.Store.SetError(s.publisher, "reprocessing ads: "+err.Error(), now)
}

// mustComplete reports whether the walk treats an ad that it cannot load as a gap, which it reports and retries indefinitely. That is
// necessary if nothing else would show that content is missing. In the other cases, a requeued ad stays rejected, and a damaged store
// stays damaged.
func (rv *revisit) mustComplete(s *session) bool {
	isResync := rv.request.All && s.i.cfg.Store.Condition().LostShare == 0
	return isResync || rv.request.Skipped || rv.request.Fill
}

// isResyncAtSkippedAd reports whether the walk serves only a resync, and an operator has already skipped the given ad. Reporting that ad
// as a gap would ask for the same decision again, and would block the copies of other ranges until then.
func (rv *revisit) isResyncAtSkippedAd(s *session, ad cid.Cid) bool {
	if !rv.request.All || rv.request.Skipped || rv.request.Fill || rv.request.Follow {
		return false
	}
	state, known, err := s.i.cfg.Store.AdState(ad)
	return err == nil && known && state.Verdict == store.Rejected && rejected.WasSkipped(state.Reason)
}

// hasOtherBranch is called when the reprocessing walk rv cannot load an ad. It reports whether the publisher's newest
// ad has changed since rv started. If so, the missing ad may be on a branch that the publisher has abandoned, and
// hasOtherBranch restarts the walk from the newest ad. The walk restarts only once for each missing ad.
func (s *session) hasOtherBranch(rv *revisit, missing cid.Cid) bool {
	newest, _, err := s.i.cfg.Store.Newest(s.publisher)
	if err != nil || newest.Ad == rv.began {
		return false
	}
	s.w.dropRevisit()
	s.w.revisit = &revisit{missing: missing}
	return true
}
