package ingest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/store"
)

const (
	// minWalkAds is the minimum number of ads that a walk loads before it yields to other work. This guarantees
	// progress even under a constant stream of announces.
	minWalkAds = 16
	// A walk is stalled if an ad takes longer than stallDelay plus stallFactor times as long as the previous ad.
	stallDelay  = 2 * time.Second
	stallFactor = 3
)

// walk follows a chain backward until it reaches a known ad or the first ad. It adds the ads that it finds to the log, which then lists
// the predecessor of the oldest one as unread. An interrupted walk can therefore resume, and a gap is never mistaken for the start of the
// chain.
type walk struct {
	s        *session
	next     cid.Cid       // the next ad to load
	trouble  store.Trouble // the retry state of next
	isStored bool          // the log has a point at which the walk can resume
	depth    int           // the number of ads that the walk may still load; 0 means no limit
	last     bool          // the depth limit has been reached

	fromHead bool // the walk started at a head, not at an ad that the log lists as unread
	again    bool // the walk passes known ads; see syncRequest.again
	newAds   int  // the number of further ads that can get an express lane

	jobs    []job // ads loaded but not yet stored, newest first
	weight  int   // the sum of batchWeight for jobs
	flushed time.Time
	streams bool // the walk has already passed a batch of ads to the feed
}

func (s *session) newWalk(first cid.Cid) *walk {
	s.prefetcher.unlistedAds = 0
	return &walk{s: s, next: first, flushed: time.Now()}
}

// walkFromHead walks back from a signed head to the first ad that the log knows.
func (s *session) walkFromHead(ctx context.Context, head cid.Cid, t syncRequest) error {
	reader := s.i.reader
	if s.follows {
		if !s.w.hasRead(head) {
			s.i.cfg.Peers.Forward(peer.AddrInfo{ID: s.publisher, Addrs: s.storedAddrs()}, head)
		}
		return nil
	}
	if s.anythingLeft() {
		s.feed.noteOnDisk() // a thaw and a requeue request a sync, which may have been merged with announces
	}
	known, err := reader.EndsWalk(s.publisher, head)
	if err != nil {
		return err
	}
	if known && !t.again {
		return reader.SawHead(s.publisher, head)
	}
	if s.i.skims(s.publisher) {
		return s.skimFromHead(head)
	}

	w := s.newWalk(head)
	w.fromHead, w.again, w.depth = true, t.again, t.depth
	w.newAds = maxExpressLanes
	if reading := reader.Reading(s.publisher); !reading.Newest.Defined() || reading.NeedsHead {
		w.newAds = min(w.newAds, len(t.notices)) // the walk finds a backlog, apart from the announced ads
	}
	if err := w.run(ctx); !errors.Is(err, store.ErrQuotaFull) {
		return ignoreRestart(err)
	}
	return s.skimFromHead(head)
}

// resumeWalk continues one unfinished walk, and reports whether any was due.
func (s *session) resumeWalk(ctx context.Context) (worked bool, err error) {
	due, err := s.firstDueUnread()
	if err != nil || due == nil {
		return false, err
	}

	w := s.newWalk(due.CID)
	w.trouble, w.isStored = due.Trouble, true
	if reading := s.i.reader.Reading(s.publisher); reading.LimitDepth > 0 && !s.w.limit.from.Defined() {
		s.w.limit.from, s.w.limit.depth = reading.LimitFrom, int(reading.LimitDepth)
	}
	if err := w.run(ctx); !errors.Is(err, store.ErrQuotaFull) {
		return true, ignoreRestart(err)
	}
	return true, nil
}

// firstDueUnread returns the newest unread ad that is due, or nil. It reads only about as many as it must, because a relaxed policy makes
// each rejected ad unread.
func (s *session) firstDueUnread() (*store.Waiting, error) {
	for limit := 1; ; limit = min(8*limit, maxUnread) {
		unread, err := s.unread(limit)
		if err != nil {
			return nil, err
		}
		now := time.Now()
		if n := slices.IndexFunc(unread, func(ad store.Waiting) bool { return s.skipsBackoff || !ad.Trouble.Next.After(now) }); n >= 0 {
			return &unread[n], nil
		}
		if len(unread) < limit || limit == maxUnread {
			return nil, nil
		}
	}
}

// ignoreRestart returns nil if a walk has ended because the chain is being read again from its head.
func ignoreRestart(err error) error {
	if errors.Is(err, store.ErrConflict) {
		return nil
	}
	return err
}

// run performs the walk. It stops early at a gap in the chain, which is an ad that is missing or cannot be decoded. It
// also stops early when the time slice ends or a new sync request is due. In all these cases, run returns nil and the
// walk resumes later. If the store has no room to record the ads, run returns store.ErrQuotaFull.
func (w *walk) run(ctx context.Context) error {
	s := w.s
	loading, interrupt := context.WithCancel(ctx)
	defer interrupt()
	for n := 0; ; n++ {
		known, err := false, error(nil)
		if w.next.Defined() && (n > 0 || w.fromHead) && !w.again { // an unread ad is loaded even if it is known
			known, err = w.endsAt(w.next)
		}
		switch {
		case err != nil:
			return errors.Join(w.flush(ctx, false), err)
		case known || !w.next.Defined():
			return w.flush(ctx, true)
		case w.last || w.next == s.w.limit.stop:
			return w.excludeRest(ctx)
		case s.i.skims(s.publisher):
			return store.ErrQuotaFull
		case n == s.i.maxWalk:
			return w.handleLoadError(ctx, fmt.Errorf("%w: more than %d ads in one walk; the walk resumes later", errOverBudget, n))
		case n >= minWalkAds && s.shouldYield() && !w.again: // the log could not resume it
			return w.flush(ctx, false)
		}
		if over := s.i.allowances.checkAds(s.publisher); over != nil {
			return w.pause(ctx, over)
		}
		ad, block, err := w.load(loading, interrupt)
		if err != nil && loading.Err() != nil && ctx.Err() == nil {
			return w.flush(ctx, false)
		}
		if err != nil {
			return w.handleLoadError(ctx, err)
		}
		w.pass(ad, block)
		if w.next.Defined() && (w.weight >= s.i.scanBatchAds() || time.Since(w.flushed) > scanDelay) {
			if err := w.flush(ctx, false); err != nil {
				return err
			}
		}
	}
}

// endsAt reports whether the walk has no need to load an ad that it arrives at.
func (w *walk) endsAt(ad cid.Cid) (bool, error) {
	if w.fromHead {
		return w.s.isKnown(ad)
	}
	ends, err := w.s.i.reader.EndsResumedWalk(w.s.publisher, ad)
	if errors.Is(err, store.ErrLogBusy) {
		return true, nil // the log is being deleted
	}
	return ends, err
}

// pause ends a walk whose publisher has used up its quota of ads. The session still applies the ads that are within the quota. A walk
// from the head does not fail its sync request: it leaves a cursor, and the walk that resumes there reports the pause.
func (w *walk) pause(ctx context.Context, over error) error {
	if err := w.flush(ctx, false); err != nil || w.fromHead {
		return err
	}
	w.s.i.metrics.overAllowance.Inc()
	return unreachableError{over}
}

// shouldYield reports whether a walk should pause, because the time slice has ended or a sync request is due.
func (s *session) shouldYield() bool {
	return s.feed.sliceEnded() || s.w.requestIsDue()
}

// load loads the next ad. A request can hang for minutes, so load calls interrupt if the walk is stalled and holds up
// other work: ads that it has not stored yet, or a new sync request. The head itself is never interrupted, so that even
// a slow publisher with frequent announces makes progress.
func (w *walk) load(ctx context.Context, interrupt func()) (*schema.Advertisement, []byte, error) {
	s := w.s
	holdsAds := len(w.jobs) > 0
	if holdsAds || w.isStored {
		var loaded atomic.Bool
		defer loaded.Store(true)
		stalled := time.AfterFunc(stallDelay+stallFactor*s.w.adLatency, func() {
			for wait.For(ctx, scanDelay) && !loaded.Load() {
				if holdsAds || s.w.hasNewRequest() {
					interrupt()
				}
			}
		})
		defer stalled.Stop()
	}
	s.readsNewAds.Store(w.newAds > 0)
	defer s.readsNewAds.Store(false)
	start := time.Now()
	ad, block, err := s.prefetcher.loadAd(ctx, w.next, w.endsAt)
	if err == nil {
		s.w.adLatency = time.Since(start)
	}
	return ad, block, err
}

// pass adds the ad w.next to the current batch, and moves on to its predecessor.
func (w *walk) pass(ad *schema.Advertisement, block []byte) {
	s, id := w.s, w.next
	w.jobs = append(w.jobs, job{id: id, isNew: w.newAds > 0, ad: ad, raw: s.i.toMirror(block), bytes: len(block)})
	w.weight += batchWeight(ad)
	s.chargeQuota(1, 0)
	s.st.scanned(id)
	s.i.metrics.adsWalked.Inc()
	s.i.stages.scanned(id)
	w.next, w.trouble = ad.PreviousID, store.Trouble{}
	w.newAds = max(w.newAds-1, 0)
	if id == s.w.limit.from {
		w.depth = s.w.limit.depth
		s.w.limit.from = cid.Undef
	}
	if w.depth > 0 {
		w.depth--
		w.last = w.depth == 0
	}
}
