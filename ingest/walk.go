package ingest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/rejected"
	"github.com/signpost-index/signpost/store"
)

const (
	// minWalkAds is the minimum number of ads that a walk loads before it yields to other work. This guarantees
	// progress even under a constant stream of announces.
	minWalkAds = 16
	// maxScans limits the number of unfinished walks that are stored for one chain. Each missing or undecodable ad
	// leaves one unfinished walk. Beyond the limit, the oldest is given up.
	maxScans = 1000
	// A walk is stalled if an ad takes longer than stallDelay plus stallFactor times as long as the previous ad.
	stallDelay  = 2 * time.Second
	stallFactor = 3
)

// walkFromHead walks back along the chain from the given head, unless the head is already known.
//
// The walk gives each ad a position, a number that increases along the chain. The head gets the publisher's highest
// position so far plus positionStride. Each older ad gets one less than its successor.
func (s *session) walkFromHead(ctx context.Context, head *schema.SignedHead, t syncRequest) error {
	if s.i.reader != nil {
		return s.logFromHead(ctx, head, t)
	}
	if _, err := s.loadStopAds(); err != nil {
		return err
	}
	if known, err := s.isKnown(head.Head); known || err != nil {
		return err
	}
	s.i.cfg.Recent.AddHead(s.publisher, head)
	top, err := s.i.cfg.Store.Top(s.publisher)
	if err != nil {
		return err
	}
	w := s.newWalk(store.Scan{Next: head.Head, Pos: top + positionStride, Depth: t.depth})
	w.fromHead = true
	newAds := maxExpressLanes
	if top == 0 { // the first walk finds a backlog, apart from the announced ads
		newAds = min(newAds, len(t.notices))
	}
	w.expressAbove = w.at.Pos - store.Position(newAds)
	if err := w.run(ctx); !errors.Is(err, store.ErrQuotaFull) || s.repair != nil {
		return err
	}
	return s.skimFromHead(head.Head, t.depth)
}

// skipThrough marks an ad and all older ones as done, if an earlier walk has found the ad or stopped at it. Otherwise it
// does nothing, and the walk that reaches the ad marks it.
func (s *session) skipThrough(ad cid.Cid) error {
	if !ad.Defined() {
		return nil
	}
	st := s.i.cfg.Store
	scans, err := st.Scans(s.publisher)
	if err != nil {
		return err
	}
	for _, sc := range scans {
		if sc.Next == ad {
			return st.SetMark(s.publisher, store.AdRef{Ad: ad, Pos: sc.Pos})
		}
	}
	if known, err := st.InChain(s.publisher, ad); err != nil || !known {
		return err
	}
	state, _, err := st.AdState(ad)
	if err != nil || state.Publisher != s.publisher || state.Pos <= st.ProgressSummary(s.publisher).Mark.Pos {
		return err
	}
	return st.SetMark(s.publisher, store.AdRef{Ad: ad, Pos: state.Pos})
}

// walk follows a chain backward until it reaches a known ad or the first ad. It stores each ad that it finds as
// pending, and stores its own cursor with the ads. An interrupted walk can therefore resume, and a gap is never
// mistaken for the start of the chain.
type walk struct {
	s    *session
	at   store.Scan     // the cursor: the next ad to load
	row  store.Position // the Pos of the cursor that was last saved to the store; 0 if there is none
	last bool           // the depth limit has been reached

	again     bool // the walk passes known ads; see syncRequest.again
	refetches bool // the first ad is loaded even if it is known
	fromHead  bool // the walk started at a head, not at a stored cursor
	// expressAbove is the position above which ads can get an express lane.
	expressAbove store.Position

	lane    *lane // used to apply removals during the walk
	jobs    []job // ads loaded but not yet stored, newest first
	weight  int   // the sum of batchWeight for jobs
	flushed time.Time
	streams bool // the walk has already passed a batch of ads to the feed
}

func (s *session) newWalk(at store.Scan) *walk {
	s.prefetcher.unlistedAds = 0
	// Removals must not wait for the CPU slots of other lanes, which keep them while their content waits for a compaction. The scanner
	// could not handle announces in the meantime either.
	return &walk{s: s, at: at, expressAbove: at.Pos, flushed: time.Now(), lane: &lane{session: s, walking: true}}
}

// resumeWalk returns a walk that starts at a stored cursor.
func (s *session) resumeWalk(sc store.Scan) *walk {
	w := s.newWalk(sc)
	w.row = sc.Pos
	delete(s.known, sc.Next)
	return w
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
		if w.at.Next.Defined() && (n > 0 || !w.refetches) && !w.again {
			known, err = s.isKnown(w.at.Next)
		}
		switch {
		case err != nil:
			return errors.Join(w.flush(ctx, false), err)
		case known:
			return w.flush(ctx, true)
		case !w.at.Next.Defined():
			_, err := w.flushUnlessForked(ctx, true)
			return err
		case w.last || w.at.Next == s.w.limit.stop:
			if s.i.reader != nil {
				return w.excludeRest(ctx)
			}
			if err := s.i.cfg.Store.SetMark(s.publisher, store.AdRef{Ad: w.at.Next, Pos: w.at.Pos}); err != nil {
				return err
			}
			return w.flush(ctx, true)
		case s.i.skims(s.publisher):
			return store.ErrQuotaFull
		case n == s.i.maxWalk:
			return w.handleLoadError(ctx, fmt.Errorf("%w: more than %d ads in one walk; the walk resumes later", errOverBudget, n))
		case n >= minWalkAds && s.shouldYield() && !w.again: // the log could not resume it
			_, err := w.flushUnlessForked(ctx, false)
			return err
		}
		if over := s.i.allowances.checkAds(s.publisher); over != nil {
			return w.pause(ctx, over)
		}
		ad, block, err := w.load(loading, interrupt)
		if err != nil && loading.Err() != nil && ctx.Err() == nil {
			return w.flush(ctx, false)
		}
		if err != nil {
			if ended, flushErr := w.flushUnlessForked(ctx, false); ended || flushErr != nil {
				return flushErr
			}
			return w.handleLoadError(ctx, err)
		}
		w.pass(ad, block)
		if w.at.Next.Defined() && (w.weight >= s.i.scanBatchAds() || time.Since(w.flushed) > scanDelay) {
			if ended, err := w.flushUnlessForked(ctx, false); ended || err != nil {
				return err
			}
		}
	}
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

// shouldYield reports whether a walk should pause, because the time slice has ended or a sync request is due. A repair cannot
// serve sync requests, and those of a dead publisher are often due.
func (s *session) shouldYield() bool {
	return s.feed.sliceEnded() || s.repair == nil && s.w.requestIsDue()
}

// load loads the next ad. A request can hang for minutes, so load calls interrupt if the walk is stalled and holds up
// other work: ads that it has not stored yet, or a new sync request. The head itself is never interrupted, so that even
// a slow publisher with frequent announces makes progress.
func (w *walk) load(ctx context.Context, interrupt func()) (*schema.Advertisement, []byte, error) {
	s := w.s
	holdsAds := len(w.jobs) > 0
	if s.repair == nil && (holdsAds || w.row != 0) {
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
	s.readsNewAds.Store(w.at.Pos > w.expressAbove)
	defer s.readsNewAds.Store(false)
	start := time.Now()
	ad, block, err := s.prefetcher.loadAd(ctx, w.at.Next, s.isKnown)
	if err == nil && s.repair == nil {
		s.w.adLatency = time.Since(start)
	}
	return ad, block, err
}

func (w *walk) pass(ad *schema.Advertisement, block []byte) {
	ref := store.AdRef{Ad: w.at.Next, Prev: ad.PreviousID, Pos: w.at.Pos}
	w.jobs = append(w.jobs, job{PendingAd: store.PendingAd{AdRef: ref}, ad: ad, raw: w.s.i.toMirror(block), bytes: len(block)})
	w.weight += batchWeight(ad)
	w.s.i.cfg.Recent.AddBlock(w.s.publisher, ref.Ad, block)
	w.s.chargeQuota(1, 0)
	w.s.st.scanned(ref.Ad)
	w.s.i.metrics.adsWalked.Inc()
	w.s.i.stages.scanned(ref.Ad)
	w.at = store.Scan{Next: ad.PreviousID, Pos: w.at.Pos - 1, Depth: w.at.Depth}
	if ref.Ad == w.s.w.limit.from {
		w.at.Depth = w.s.w.limit.depth
		w.s.w.limit.from = cid.Undef
	}
	if w.at.Depth > 0 {
		w.at.Depth--
		w.last = w.at.Depth == 0
	}
}

// handleLoadError ends a walk at an ad that could not be loaded. It returns an error if the failure is local or the
// publisher is down, and records any other failure as a gap to be retried.
func (w *walk) handleLoadError(ctx context.Context, err error) error {
	s := w.s
	if ferr := w.flush(ctx, false); ferr != nil || ctx.Err() != nil {
		return errors.Join(ferr, ctx.Err())
	}
	if s.repair != nil {
		return err
	}
	k := kindOf(err)
	minBackoff := s.i.cfg.AdRetryMin
	switch k {
	case kindLocal:
		return err
	case kindTransport:
		// A walk from the head fails its sync request. It then resumes from its cursor, so a single error leaves no gap.
		if w.fromHead || !s.servesOtherBlocks(ctx, err) {
			return unreachableError{err}
		}
		minBackoff = s.i.cfg.RetryMin // the error may be transient, and all older ads wait for this one
	}
	trouble := nextTrouble(w.at.Trouble, err, k, time.Now(), minBackoff, s.i.cfg.AdRetryMax)
	if err := w.recordGap(trouble); err != nil {
		return err
	}
	s.skipBackoffBelow = 0
	s.i.metrics.gaps.Inc()
	level := slog.LevelWarn
	if w.at.Trouble.Attempts > 0 { // this gap has already been logged
		level = slog.LevelDebug
	}
	s.i.log.Log(ctx, level, "chain has a gap", "publisher", s.publisher, "ad", w.at.Next,
		"in", time.Until(trouble.Next), "attempts", trouble.Attempts, "err", err)
	return s.i.cfg.Store.SetError(s.publisher, "chain has a gap: "+err.Error(), time.Now())
}

// recordGap stores when to try again to load the walk's next ad. If the chain has too many gaps, it gives up the oldest.
func (w *walk) recordGap(trouble store.Trouble) error {
	s := w.s
	scans, err := s.i.cfg.Store.Scans(s.publisher)
	if err != nil {
		return err
	}
	if s.i.reader != nil {
		err = w.recordGapInLog(trouble)
	} else {
		s.known[w.at.Next] = true
		err = s.i.cfg.Store.SetScanTrouble(s.publisher, w.at.Pos, trouble)
	}
	if err != nil || len(scans) <= s.i.maxScans {
		return err
	}
	return s.giveUpGap(scans[len(scans)-1])
}

// giveUpGap ends an unfinished walk because the chain has too many. It rejects the ad at the gap, so that the loss appears in the
// publisher's status. A repair or a requeue of that ad then also fetches the ads behind it; see revisitgap.go.
func (s *session) giveUpGap(gap store.Scan) error {
	reason := fmt.Sprintf(rejected.GivenUp+"%d newer gaps in the chain: %s", s.i.maxScans, gap.Trouble.Reason)
	s.i.log.Warn("ad rejected", "publisher", s.publisher, "ad", gap.Next, "err", reason)
	if s.i.reader != nil {
		_, err := s.i.reader.Reject(s.publisher, gap.Next, reason)
		return err
	}
	if err := s.i.rejectUnloaded(s.publisher, gapRef(gap.Next, gap.Pos), reason); err != nil {
		return err
	}
	return s.i.cfg.Store.DropScan(s.publisher, gap.Pos)
}
