package ingest

// This file applies what another replica has fetched from a publisher that fails for this indexer.
//
// A repair is a session in which the other replica stands in for the publisher. It verifies and applies advertisements like
// any other session, so it cannot do anything that the publisher could not have done. It differs in three ways:
//
//  1. It attempts only the advertisements that the other replica has finished, and ignores their backoff.
//  2. A block that is missing at the other replica is not a failure. Retry times and rejection deadlines stay as they are.
//  3. It says nothing about the publisher. Its status, its last error and its liveness do not change.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/recent"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/internal/network/httpath"
	"github.com/signpost-index/signpost/store"
)

const (
	// A repair waits for repairPatience before it interrupts a running session, which may be hanging. If the repair then
	// achieves nothing, no session is interrupted for uninterruptedFor, so that a slow publisher still makes progress.
	repairPatience   = 2 * time.Second
	uninterruptedFor = time.Minute
	// probeGapsWithin limits the time for asking another replica whether it has the ads at all gaps of a chain.
	probeGapsWithin = 30 * time.Second
	// maxRevived limits the rejected ads that one repair requeues. maxRemembered limits statusEntry.revived.
	maxRevived    = 256
	maxRemembered = 4096
)

var errRepairWaiting = errors.New("interrupted to fetch advertisements from another replica")

// repair is a request for a repair session.
type repair struct {
	offer recent.Offer
	done  chan struct{} // closed when the fields below are set

	finished int  // number of ads that got an outcome
	more     bool // the time slice ended first
	err      error
}

// Repair applies what another replica offers and this indexer has failed to fetch from the publisher. Once it has made progress,
// it stops at the end of a time slice. It returns the number of advertisements that it finished, and whether the offer may have
// more. Signpost's own components use it.
func (i *Ingester) Repair(ctx context.Context, publisher peer.ID, offer recent.Offer) (finished int, more bool, err error) {
	if err := i.cfg.Allow(publisher); err != nil {
		return 0, false, err
	}
	if i.skims(publisher) {
		return 0, false, nil
	}
	if useful, err := i.isUseful(ctx, publisher, offer); err != nil || !useful {
		return 0, false, err
	}
	r := &repair{offer: offer, done: make(chan struct{})}
	w, err := i.queueRepair(publisher, r)
	if err != nil {
		return 0, false, err
	}
	impatient := time.NewTicker(repairPatience)
	defer impatient.Stop()
	for {
		select {
		case <-r.done:
			return r.finished, r.more, r.err
		case <-w.ended:
			return 0, false, ErrClosed
		case <-ctx.Done():
			return 0, false, ctx.Err()
		case <-impatient.C:
			if !w.makeWayFor(r) {
				return 0, false, ErrBusy
			}
		}
	}
}

// isUseful reports whether an offer has anything that this indexer has failed to get. Advertisements that merely wait for
// their turn count only for a final offer, so a replica that lags behind a working publisher normally keeps fetching from the publisher.
func (i *Ingester) isUseful(ctx context.Context, publisher peer.ID, offer recent.Offer) (bool, error) {
	st := i.cfg.Store
	if offer.Head != nil && !i.hasUnreadHead(publisher) {
		if known, err := st.InChain(publisher, offer.Head.Head); err != nil || !known {
			return err == nil, err
		}
	}
	urgent := offer.Final || i.status.Of(publisher).unreachable.Load()
	waiting, givenUp, err := i.offeredAds(publisher, offer)
	if err != nil {
		return false, err
	}
	if len(givenUp) > 0 || len(waiting) > 0 && (urgent || waiting[0].Trouble.Attempts > 0) {
		return true, nil
	}
	var resumeAt []cid.Cid
	for _, scan := range st.ProgressSummary(publisher).Scans {
		if urgent || scan.Trouble.Attempts > 0 {
			resumeAt = append(resumeAt, scan.Next)
		}
	}
	if request, _, _ := st.Revisit(publisher); urgent && canRevisitFromReplica(request) {
		newest, _, _ := st.Newest(publisher) // after an error, the fetch below fails
		resumeAt = append(resumeAt, newest.Ad)
	}
	ctx, cancel := context.WithTimeout(ctx, probeGapsWithin)
	defer cancel()
	return slices.ContainsFunc(resumeAt, func(ad cid.Cid) bool {
		block, err := offer.Fetch(ctx, ad)
		if err == nil {
			_, err = schema.DecodeAdvertisement(ad, block)
		}
		return err == nil
	}), nil
}

// hasUnreadHead reports whether the publisher has served a head whose advertisement this indexer has yet to read. Another replica's
// head may be older than that one. Following it would reverse their order, as if the chain had forked.
func (i *Ingester) hasUnreadHead(publisher peer.ID) bool {
	scans := i.cfg.Store.ProgressSummary(publisher).Scans // newest first
	if len(scans) == 0 {
		return false
	}
	newest, _, err := i.cfg.Store.Newest(publisher)
	return err != nil || scans[0].Pos > newest.Pos
}

// canRevisitFromReplica reports whether a repair should walk the chain for a reprocessing request. It leaves a backfill alone,
// because that is copied in bulk when the publisher fails.
func canRevisitFromReplica(request store.Revisit) bool {
	return !request.Walked && !request.Fill && (request.All || request.Skipped || request.Follow || len(request.Ads) > 0)
}

// offeredAds compares the outcomes in an offer with this indexer's. It returns the ads that are still waiting here, starting
// with those that have failed, and the ads that were given up here but applied there.
func (i *Ingester) offeredAds(publisher peer.ID, offer recent.Offer) (waiting []store.PendingAd, givenUp []cid.Cid, err error) {
	st, status := i.cfg.Store, i.status.Of(publisher)
	takes := st.Takes(publisher)
	for _, outcome := range offer.Outcomes {
		state, known, err := st.AdState(outcome.Ad)
		if err != nil {
			return nil, nil, err
		}
		if !known || state.Publisher != publisher {
			continue
		}
		ad, queued, err := i.queuedAd(publisher, outcome.Ad, state.Pos)
		switch {
		case err != nil:
			return nil, nil, err
		case queued:
			waiting = append(waiting, ad)
		case takes && outcome.Applied && state.Verdict == store.Rejected && rejected.WasGivenUp(state.Reason):
			if !status.wasRevived(outcome.Ad) && len(givenUp) < maxRevived {
				givenUp = append(givenUp, outcome.Ad)
			}
		}
	}
	slices.SortFunc(waiting, func(a, b store.PendingAd) int {
		return cmp.Or(cmp.Compare(min(b.Trouble.Attempts, 1), min(a.Trouble.Attempts, 1)), cmp.Compare(a.Pos, b.Pos))
	})
	return slices.CompactFunc(waiting, func(a, b store.PendingAd) bool { return a.Pos == b.Pos }), givenUp, nil
}

// queuedAd returns an ad's entry in the backlog or in the reprocessing backlog, and reports whether it has one.
func (i *Ingester) queuedAd(publisher peer.ID, ad cid.Cid, pos store.Position) (store.PendingAd, bool, error) {
	for _, read := range []func(peer.ID, store.Position, int) ([]store.PendingAd, error){i.cfg.Store.Backlog, i.cfg.Store.AgainBacklog} {
		page, err := read(publisher, pos-1, 1)
		if err != nil {
			return store.PendingAd{}, false, err
		}
		if len(page) == 1 && page[0].Ad == ad {
			return page[0], true, nil
		}
	}
	return store.PendingAd{}, false, nil
}

// queueRepair passes a repair to the publisher's worker, which runs it before its next session.
func (i *Ingester) queueRepair(publisher peer.ID, r *repair) (*worker, error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	w, err := i.workerOf(publisher, false)
	if err != nil {
		return nil, err
	}
	if w.repair != nil {
		return nil, ErrBusy
	}
	w.repair = r
	wait.Wake(w.wake)
	return w, nil
}

// makeWayFor interrupts the session for which the repair r is waiting. If it must not, it withdraws r and returns false.
func (w *worker) makeWayFor(r *repair) bool {
	w.i.mu.Lock()
	defer w.i.mu.Unlock()
	switch {
	case w.repair != r || w.interrupt == nil:
	case time.Now().Before(w.uninterruptedUntil) && !r.offer.Final:
		w.repair = nil
		return false
	default:
		w.interrupt(errRepairWaiting)
		w.uninterruptedUntil = time.Now().Add(uninterruptedFor)
	}
	return true
}

// runRepair runs the waiting repair, and reports whether there was one.
func (w *worker) runRepair() bool {
	w.i.mu.Lock()
	r := w.repair
	w.repair = nil
	w.i.mu.Unlock()
	if r == nil {
		return false
	}
	defer close(r.done)
	if time.Now().Before(w.overQuotaUntil) {
		r.err = errOverBudget
		return true
	}
	deadline := time.Now().Add(sessionTimeSlice)
	s := w.i.newSession(w, func() bool { return time.Now().After(deadline) })
	s.repair = r
	s.st = &statusEntry{noteChange: func() {}} // see rule 3
	r.err = s.runRepair(w.ctx)
	r.more = s.feed.sliceEnded()

	// The repair may have found work that only the publisher can complete.
	w.left, w.diskWorkDue = true, time.Now()
	w.i.mu.Lock()
	defer w.i.mu.Unlock()
	if r.finished > 0 {
		w.uninterruptedUntil = time.Time{}
		w.i.removeUnverified(w.publisher)
	}
	return true
}

// runRepair is the main function of a repair session. It does all work in the calling goroutine.
func (s *session) runRepair(ctx context.Context) error {
	if err := s.i.cfg.Allow(s.publisher); err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s.stop = stop
	s.st.begin(0)
	s.pub.Store(&source{replicaSource{s.publisher, s.repair.offer}})
	s.prefetcher = newPrefetcher(ctx, s)
	defer s.i.syncShortly()
	defer s.fetches.Wait()
	defer s.prefetcher.cancel()
	for _, step := range []func(context.Context) error{s.repairHead, s.repairGaps, s.repairRevisit, s.repairAds} {
		if err := step(ctx); err != nil && !errors.Is(err, recent.ErrMissing) {
			return cmp.Or(context.Cause(ctx), err)
		}
	}
	return nil
}

// repairHead walks back from the other replica's head.
func (s *session) repairHead(ctx context.Context) error {
	offer := s.repair.offer
	newest, _, err := s.i.cfg.Store.Newest(s.publisher)
	if err != nil || offer.Head == nil || newest.Ad != offer.After || s.i.hasUnreadHead(s.publisher) {
		return err
	}
	if len(s.storedAddrs()) == 0 {
		if err := s.setAddrs(s.dialable(httpath.Parse(offer.Addrs))); err != nil {
			return err
		}
	}
	return s.walkFromHead(ctx, offer.Head, syncRequest{})
}

// repairGaps continues each unfinished walk for as long as the other replica has its ads.
func (s *session) repairGaps(ctx context.Context) error {
	scans, err := s.readScans()
	if err != nil {
		return err
	}
	for _, scan := range scans {
		current, err := s.loadStopAds()
		if err != nil || s.feed.sliceEnded() {
			return err
		}
		if !slices.ContainsFunc(current, func(c store.Scan) bool { return c.Pos == scan.Pos }) {
			continue // an earlier walk has moved the checkpoint past it
		}
		if err := s.resumeWalk(scan).run(ctx); err != nil && !errors.Is(err, recent.ErrMissing) {
			return err
		}
	}
	return nil
}

// repairRevisit requeues the ads that were given up, and continues the reprocessing walk. That walk finds the newer removals,
// which the store no longer remembers.
func (s *session) repairRevisit(ctx context.Context) error {
	_, givenUp, err := s.i.offeredAds(s.publisher, s.repair.offer)
	if err != nil {
		return err
	}
	if len(givenUp) > 0 {
		err := s.i.cfg.Store.AddRevisit(s.publisher, store.Revisit{Ads: givenUp})
		if err == nil {
			s.i.status.Of(s.publisher).noteRevived(givenUp)
		} else if !errors.Is(err, store.ErrFull) {
			return err
		}
	}
	request, _, err := s.i.cfg.Store.Revisit(s.publisher)
	if err != nil || !canRevisitFromReplica(request) {
		return err
	}
	rv, err := s.dueRevisit()
	if err != nil || rv == nil {
		return err
	}
	return rv.run(ctx, s)
}

// repairAds applies the waiting ads that the other replica has finished.
func (s *session) repairAds(ctx context.Context) error {
	waiting, _, err := s.i.offeredAds(s.publisher, s.repair.offer)
	if err != nil {
		return err
	}
	l := &lane{session: s}
	defer l.releaseCPU()
	defer s.i.flush()
	for n, ad := range waiting {
		if n >= minWalkAds && s.repair.finished > 0 && s.feed.sliceEnded() {
			break
		}
		if err := l.apply(ctx, job{PendingAd: ad}); err != nil && !errors.Is(err, recent.ErrMissing) {
			return err
		}
	}
	return nil
}

// replicaSource presents another replica as a Publisher.
type replicaSource struct {
	publisher peer.ID
	offer     recent.Offer
}

func (r replicaSource) ID() peer.ID               { return r.publisher }
func (r replicaSource) Addr() multiaddr.Multiaddr { return nil }

func (r replicaSource) Head(context.Context) (*schema.SignedHead, error) {
	if r.offer.Head == nil {
		return nil, recent.ErrMissing
	}
	return r.offer.Head, nil
}

// Fetch returns a block that matches its CID. Its errors are of kindTransport, so nothing is recorded against the block.
func (r replicaSource) Fetch(ctx context.Context, c cid.Cid, _ ipnihttp.Hint, _ *ipnihttp.Budget) (ipnihttp.Block, error) {
	if block, ok := schema.Inlined(c); ok {
		return ipnihttp.Block{Bytes: block}, nil
	}
	block, err := r.offer.Fetch(ctx, c)
	if err == nil {
		err = schema.CheckBlock(c, block)
	}
	switch {
	case errors.Is(err, recent.ErrMissing):
		return ipnihttp.Block{}, recent.ErrMissing
	case err != nil:
		return ipnihttp.Block{}, fmt.Errorf("fetch %s from another replica: %v", c, err) // %w could make it kindBlock
	}
	return ipnihttp.Block{Bytes: block}, nil
}

// wasRevived reports whether a repair has requeued a rejected ad since the indexer started. If the ad is rejected again, for
// example because it is on an abandoned branch, further repairs leave it alone.
func (e *statusEntry) wasRevived(ad cid.Cid) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.revived[ad]
}

func (e *statusEntry) noteRevived(ads []cid.Cid) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.revived == nil || len(e.revived) > maxRemembered {
		e.revived = make(map[cid.Cid]bool)
	}
	for _, ad := range ads {
		e.revived[ad] = true
	}
}
