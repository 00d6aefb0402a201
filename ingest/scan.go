package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
)

// maxConsecutiveSyncs is the number of sync requests after which a session gives its other work a turn. Without this
// limit, a publisher that announces more often than once per round trip would never have its older ads indexed.
const maxConsecutiveSyncs = 2

// scanner is the main loop of a session. It syncs to new heads and, with a lower priority, resumes unfinished walks. It
// returns when no work is left, the time slice ends, or an error ends the session.
func (s *session) scanner(ctx context.Context) error {
	var err error
	syncs := 0
	for err == nil && ctx.Err() == nil && !s.feed.sliceEnded() {
		if syncs < maxConsecutiveSyncs {
			if t, ok := s.w.takeRequest(); ok {
				err = s.runSyncRequest(ctx, t)
				syncs++
				continue
			}
		}
		syncs = 0
		var worked bool
		worked, err = s.readChain(ctx)
		if worked || err != nil || s.w.requestIsDue() {
			continue
		}
		if !s.feed.setState(feedDraining) || !s.waitForWork(ctx) {
			return s.finishLanes(ctx)
		}
	}
	if err == nil && ctx.Err() == nil {
		s.feed.stop() // the time slice has ended
		return s.finishLanes(ctx)
	}
	s.feed.setState(feedDraining)
	s.addLanes(ctx)
	if err != nil && !errors.As(err, new(unreachableError)) {
		s.feed.stop()
	}
	return err
}

// finishLanes serves sync requests while the lanes finish their last ads of the backlog, which can take minutes. It does not wait for
// express lanes, because frequent announces could then keep the session from ending, and the next one from continuing the backlog.
func (s *session) finishLanes(ctx context.Context) error {
	for ctx.Err() == nil {
		s.mu.Lock()
		busy, changed := s.feed.inProgress()
		busy -= s.expressLanes
		s.mu.Unlock()
		if busy == 0 {
			return nil
		}
		if t, ok := s.w.takeRequest(); ok {
			if err := s.runSyncRequest(ctx, t); err != nil {
				return err
			}
			continue
		}
		select {
		case <-changed:
		case <-s.w.wake:
		case <-time.After(s.i.cfg.RetryMin): // the retry of a sync request may be due
		case <-ctx.Done():
		}
	}
	return nil
}

// readChain continues one unfinished walk, and reports whether any was due. It skims the chain instead while the log may not grow.
func (s *session) readChain(ctx context.Context) (worked bool, err error) {
	if head := s.i.reader.Logs.Head(s.publisher); head.Reading.NeedsHead && s.w.headWantedAt != head.Reset+1 {
		s.w.headWantedAt = head.Reset + 1
		s.w.requestHead()
	}
	if s.i.skims(s.publisher) {
		return s.skimOnce(ctx)
	}
	wasSkimming := s.w.skim != nil
	s.w.endSkim()
	if wasSkimming {
		return true, nil // the head comes first, because the log does not have the skimmed removals of what is behind its gaps
	}
	return s.resumeWalk(ctx)
}

// waitForWork blocks the scanner while other goroutines apply the session's ads. It returns true if the scanner should
// check for work again, and false if the session has ended.
func (s *session) waitForWork(ctx context.Context) bool {
	for {
		s.addLanes(ctx)
		s.mu.Lock()
		lanes := s.lanes
		busy, changed := s.feed.inProgress()
		s.mu.Unlock()
		if lanes == 0 && busy == 0 {
			return false
		}
		if lanes > 0 {
			changed = nil // the last lane closes the feed, but an express lane does not
		}
		select {
		case <-changed:
		case <-s.feed.drained:
			return false
		case <-ctx.Done():
			return true
		case <-s.recovered:
			return s.checkNotRecovered() != nil
		case <-time.After(growEvery): // start more lanes from here, because the running ones may all be blocked
		case <-s.w.wake:
		}
		if s.w.requestIsDue() { // a new sync request, or the retry of a failed one
			return s.feed.setState(feedScanning)
		}
	}
}

// runSyncRequest carries out the sync request t, and schedules a retry if the sync fails. It returns only errors that
// end the session.
func (s *session) runSyncRequest(ctx context.Context, t syncRequest) error {
	announced, start := len(t.notices) > 0, time.Now()
	err := s.syncToHead(ctx, &t)
	if errors.Is(err, errMoved) {
		s.w.requeue(t, time.Now())
		s.stop(nil)
		return nil
	}
	if s.checkNotRecovered() != nil || ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if errors.Is(err, errNotReading) {
		s.w.requeue(t, time.Now())
		return nil
	}
	if announced && (err == nil || errors.Is(err, ErrNotInChain) && !t.lagging) {
		s.skipBackoff()
	}
	if err == nil {
		if !s.follows {
			s.st.synced.Store(&start)
		}
		s.w.headServed()
		s.w.laggingHeads.End()
		s.w.requestDone(t)
		if t.unchecked {
			s.w.requeue(syncRequest{addrs: t.addrs}, time.Now().Add(checkInterval))
		}
		return nil
	}
	s.w.requestFailed(t, err)
	if ctx.Err() != nil {
		return nil
	}
	if isLocalError(err) {
		return err
	}
	return s.i.noteError(s.publisher, err)
}

// syncToHead fetches the signed head and walks back from it to the first known advertisement.
func (s *session) syncToHead(ctx context.Context, t *syncRequest) error {
	if t.explicit {
		s.w.limit = t.limit
		if err := s.skipThrough(t.limit.stop); err != nil {
			return err
		}
	}
	stored := s.storedAddrs()
	hctx, span := s.i.span(ctx, "fetch head", "publisher", s.publisher)
	fetched := s.watchHead()
	r := s.fetchHead(hctx, stored, s.dialable(t.addrs))
	fetched(r.err)
	endSpan(span, r.err)
	if r.pub == nil {
		return r.err
	}
	if ctx.Err() == nil {
		s.st.addrs.unreachable = r.err != nil
		s.st.unreachable.Store(r.err != nil)
		if s.i.cfg.Reached != nil {
			s.i.cfg.Reached(s.publisher, r.err)
		}
	}
	empty := errors.Is(r.err, ipnihttp.ErrNoHead)
	s.st.setAwaited(r.err != nil && !empty && !s.i.isUnverified(s.publisher) && slices.ContainsFunc(t.notices, s.isNews))
	if empty {
		return s.checkAnnounced(t, cid.Undef)
	}
	if r.err != nil {
		return r.err
	}
	if err := s.i.markVerified(ctx, s.publisher, r.pub.Addr()); err != nil {
		return err
	}
	if seat := s.unverifiedSeat; seat != nil { // make room for the first attempt of another publisher
		s.unverifiedSeat = nil
		if err := seat.take(ctx, s.i.slots, true); err != nil {
			return err
		}
	}
	if len(stored) > 0 && !stored[0].Equal(r.addr) {
		s.st.addrs.failedOver(stored[0], r.addr)
	}
	if err := s.follow(ctx, r, t); err != nil {
		return err
	}
	r, err := s.checkFallbacks(ctx, t, r)
	if err != nil {
		return err
	}
	return s.checkAnnounced(t, r.head)
}

// follow switches the session to the address in r, and walks back from the head that this address served.
func (s *session) follow(ctx context.Context, r headResult, t *syncRequest) error {
	if err := s.usePublisher(r); err != nil {
		return err
	}
	s.addLanes(ctx)
	s.dropOvertaken(t, r.head)
	s.i.stages.announced(r.head, t.announcedAt(r.head))
	return s.walkFromHead(ctx, r.head, *t)
}

// dropOvertaken removes the announces that an earlier attempt has not found in the chain, if the publisher has since announced a new ad
// and serves it as its head. Those announces name either its ancestors or nothing.
func (s *session) dropOvertaken(t *syncRequest, head cid.Cid) {
	i := slices.IndexFunc(t.notices, func(n notice) bool { return n.head == head && n.missedAt == nil })
	if i < 0 {
		return
	}
	newest := t.notices[i]
	var overtaken, left []notice
	for _, n := range t.notices {
		if n.missedAt != nil && *n.missedAt != head && n.at.Before(newest.at) {
			overtaken = append(overtaken, n)
		} else {
			left = append(left, n)
		}
	}
	if len(overtaken) > 0 {
		s.w.forget(overtaken)
		t.notices, t.since = left, newest.at
	}
}

// checkAnnounced removes two kinds of announces from the sync request t: announces whose ad is in the chain, and
// announces that are too old to retry. If any announce remains, it returns ErrNotInChain. The publisher may be serving
// an outdated head, so a retry may still find the ad.
func (s *session) checkAnnounced(t *syncRequest, head cid.Cid) error {
	var done, left []notice
	lags := s.i.headLagTimeout
	if a, ok := s.i.cfg.Store.Assignment(s.publisher); ok && a.Continued != "" || s.w.skim != nil {
		lags = min(lags, s.i.handoffLagTimeout)
	}
	for _, n := range t.notices {
		known, err := s.isKnown(n.head)
		if err != nil {
			return err
		}
		switch {
		case known || n.head == head || s.i.skimmed().Has(n.head):
			done = append(done, n)
		case time.Since(n.at) >= lags:
			s.i.log.Warn(
				"announced ad is not in the known part of the chain; giving up",
				"publisher", s.publisher, "announced", n.head, "head", head)
			s.i.reportFailed(s.publisher, []notice{n})
			done = append(done, n)
		default:
			if n.missedAt == nil {
				n.missedAt = &head
			}
			left = append(left, n)
		}
	}
	s.w.forget(done)
	t.notices = left
	if len(left) == 0 {
		return nil
	}
	return fmt.Errorf("%w: announced %s, signed head is %s", ErrNotInChain, left[0].head, head)
}

// skipBackoff ends the retry backoff of the publisher's failed ads and stalled walks. It is called when the publisher
// announces again, and is rate-limited; see maxEarlyRetries.
func (s *session) skipBackoff() {
	if !s.w.earlyRetries.Allow() {
		return
	}
	s.feed.skipBackoff()
	s.skipsBackoff = true
}

// isKnown reports whether a walk should stop at the ad, because the publisher's log has it already.
func (s *session) isKnown(ad cid.Cid) (bool, error) {
	return s.i.cfg.Store.InChain(s.publisher, ad)
}

// isNews reports whether an announce names an ad that the indexer has not seen.
func (s *session) isNews(n notice) bool {
	known, err := s.isKnown(n.head)
	return err == nil && !known && n.head != s.i.cfg.Store.ProgressSummary(s.publisher).Mark.Ad
}
