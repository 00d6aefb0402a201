package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/store"
)

const (
	// maxLanes is the maximum number of lanes (goroutines that apply ads) for a publisher with small entries. Each ad
	// needs a round trip for its entries. At 64 ms per round trip, the limit allows 4,000 ads per second.
	maxLanes = 256
	// laneBytes limits the total size of the blocks that a session processes concurrently. Dividing it by the estimated
	// size of an ad's entries block gives the limit on the number of lanes (goroutines that apply ads). The estimate is
	// firstWeight until a block has been fetched, and is never less than adBytes.
	laneBytes   = 32 << 20
	firstWeight = 1 << 20
	adBytes     = 10 << 10
	// The CPUs count as contended if at least contendedWaiters lanes (goroutines that apply ads) are waiting for a CPU
	// slot. This happens when several publishers are busy. Each session then runs at most firstLanes lanes, because
	// more would only use more memory.
	//
	// A single publisher with large entries stays below the threshold. It needs all its lanes to keep the CPUs busy
	// over a high-latency link.
	//
	// A session that fetches small ads in batches uses the lower threshold contendedWaitersBatched, because more lanes
	// would mean smaller batches and more requests.
	contendedWaiters        = 32
	contendedWaitersBatched = 8
	firstLanes              = 4
	// If the CPUs are contended and all sessions together have more than crowdedLanes lanes, each session runs only one. Every
	// waiting lane holds a connection and a buffer.
	crowdedLanes = maxSessions
	// growEvery is the interval at which a session checks whether it can start more goroutines to apply ads.
	growEvery = 100 * time.Millisecond
)

// session is one time slice of work for one publisher.
//
//	scanner ──► head ──► walk back, verify ──► log ──► feed
//	                                                    │
//	lanes ◄── one addition each: fetch entries, store ◄─┘
//
// The scanner is the session's main goroutine, and the lanes are the goroutines that apply ads. The scanner keeps
// handling new announces while the lanes work, so a new head never waits for a backlog.
type session struct {
	i         *Ingester
	w         *worker
	publisher peer.ID
	st        *statusEntry
	feed      *feed
	follows   bool // another member reads the chain; see duty.go
	// recovered is closed if the store recovers from a failure during the session. Recovery discards writes that were
	// not durable, so what the session has read may no longer be true.
	recovered <-chan struct{}
	stop      context.CancelCauseFunc
	// These accounts are the CPU time that the session has used of each capacity; see type slots.
	used, usedExpress, usedWalking account
	// unverifiedSeat is nil unless the session holds a slot for unverified publishers. Only the scanner uses it.
	unverifiedSeat *seat
	// readsNewAds is set while a walk loads ads that can get an express lane.
	readsNewAds atomic.Bool

	// skipsBackoff makes unfinished walks resume immediately, until one of them fails to load an ad. Only the scanner uses it.
	skipsBackoff bool
	// awaitsEntries is true if the session has left walks to another owner; see recoverCIDs. Only the scanner uses it.
	awaitsEntries bool

	prefetcher *prefetcher    // prefetches ads; used only by the scanner
	fetches    sync.WaitGroup // prefetches in flight

	pub atomic.Pointer[source] // replaced when a head is fetched from another address
	// needsMirror is set while the publisher fails to serve blocks, so that even a slow mirror is worth waiting for.
	needsMirror atomic.Bool

	mu           sync.Mutex // guards the fields below
	lanes        int        // not counting express lanes
	expressLanes int
	weight       int // moving average of the size of an entries block, in bytes
	wg           sync.WaitGroup
	failures     int           // consecutive errors that suggest an outage
	missing      int           // consecutive missing blocks
	served       bool          // the publisher has served at least one block
	servedAd     cid.Cid       // the ad that was fetched last; may be undefined
	cautious     int           // entries blocks still to be fetched cautiously; see cautiousBlocks
	probed       chan struct{} // closed when the running probe ends; nil if none is running
}

// source wraps a dialed Publisher, so that it can be stored in an atomic.Pointer.
type source struct{ Publisher }

// outcome describes how a session ended.
type outcome struct {
	next        time.Time // when the remaining work is due
	left        bool      // work remains on disk
	interrupted bool      // some work is due immediately
	unreachable bool      // the publisher could not be reached
	err         error
}

// errRecovered ends a session that started before the store failed and recovered.
var errRecovered = fmt.Errorf("the store has recovered since this session began: %w", store.ErrFailed)

// checkNotRecovered ends the session and returns errRecovered if the store has recovered from a failure since the
// session started. The chain state that the session relies on may have been lost.
func (s *session) checkNotRecovered() error {
	select {
	case <-s.recovered:
		s.stop(errRecovered)
		return errRecovered
	default:
		return nil
	}
}

// unreachableError is the error that ends a session when the publisher cannot be reached.
type unreachableError struct{ error }

func (e unreachableError) Unwrap() error { return e.error }

func (i *Ingester) newSession(w *worker, sliceEnded func() bool) *session {
	s := &session{
		i: i, w: w, publisher: w.publisher,
		st:     i.status.Of(w.publisher),
		weight: firstWeight,

		recovered: i.cfg.Store.Recovered(), // must precede all reads of chain state
	}
	s.feed = newFeed(s.readBacklog, sliceEnded)
	return s
}

// readBacklog implements backlogReader. The backlog is not due while the store accepts no content.
func (s *session) readBacklog(after facts.Position, limit int) ([]job, error) {
	if !s.i.cfg.Store.Takes(s.publisher) || s.i.isClosed(s.publisher) {
		return nil, nil
	}
	waiting, err := s.i.reader.Backlog(s.publisher, after, limit)
	now := time.Now()
	jobs := make([]job, len(waiting))
	for n, ad := range waiting {
		jobs[n] = job{id: ad.CID, at: ad.Position, entriesLink: ad.Entries, trouble: resumeTrouble(ad.Trouble, now, s.longestBackoff())}
	}
	return jobs, err
}

// unread returns up to limit ads at which walks are to resume, newest first. A log that is being deleted has none.
func (s *session) unread(limit int) ([]store.Waiting, error) {
	unread, err := s.i.reader.Unread(s.publisher, limit)
	if slices.ContainsFunc(unread, store.Waiting.IsUnfetchable) {
		unread, err = nil, s.recoverCIDs(limit)
	}
	if errors.Is(err, store.ErrLogBusy) {
		return nil, nil
	}
	now := time.Now()
	for n := range unread {
		unread[n].Trouble = resumeTrouble(unread[n].Trouble, now, s.longestBackoff())
	}
	return unread, err
}

// recoverCIDs starts the chain over, unless another owner's entries may yet close the walks that cannot resume. Starting over would void
// that owner's work, and it would then do the same to this one's.
func (s *session) recoverCIDs(limit int) error {
	if peers := s.i.cfg.Peers; peers != nil && peers.IsReceivingLog(s.publisher) {
		s.awaitsEntries = true
		return nil
	}
	if err := s.i.reader.RecoverCIDs(s.publisher, limit); err != nil {
		return err
	}
	s.w.requestHead() // the new walk starts there
	return nil
}

// longestBackoff returns the maximum backoff for an advertisement or a gap; see lane.scheduleRetry.
func (s *session) longestBackoff() time.Duration {
	return max(s.i.cfg.AdRetryMax, s.i.cfg.RetryMin)
}

// run works until nothing is due, the time slice ends, or the publisher becomes unreachable.
func (s *session) run(ctx context.Context) (out outcome) {
	if err := s.i.cfg.Allow(s.publisher); err != nil {
		if t, ok := s.w.takeRequest(); ok {
			s.w.requestFailed(t, err)
		}
		return outcome{err: err} // pending ads stay on disk, and none of them is applied
	}
	ctx, span := s.i.span(ctx, "sync", "publisher", s.publisher)
	defer func() { endSpan(span, out.err) }()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s.stop = stop
	s.st.begin(s.i.cfg.Store.ProgressSummary(s.publisher).Pending)
	s.pub.Store(s.w.pub)
	if stored := s.dialStored(); stored != nil {
		s.pub.Store(stored)
	}
	s.prefetcher = newPrefetcher(ctx, s)
	if s.follows {
		out.err = s.pollForReader(ctx)
		s.prefetcher.cancel()
		s.feed.stop()
		s.st.end(out.err)
		return out
	}
	hadBacklog := s.anythingLeft()
	if !hadBacklog {
		s.feed.noteEmptyBacklog()
	}
	// If a sync request is due, fetch the head before applying any ads. Otherwise fetches from an outdated address
	// could fail and end the session before the new address is found.
	if !s.w.requestIsDue() {
		s.addLanes(ctx)
	}
	err := s.scanner(ctx)
	s.prefetcher.cancel()
	s.wg.Wait()
	s.fetches.Wait()
	s.feed.stop()
	s.w.pub = s.pub.Load()
	// Make the session's writes durable, because other components see only durable state. The error of a dead publisher can wait for
	// the periodic sync.
	if hadBacklog || !s.st.unreachable.Load() {
		s.i.syncShortly()
	}
	s.mirrorHead()
	out = s.outcome(ctx, err)
	s.st.end(out.err)
	return out
}

func (s *session) outcome(ctx context.Context, err error) outcome {
	out := outcome{err: err}
	due := func(at time.Time) {
		if !out.left || at.Before(out.next) {
			out.next, out.left = at, true
		}
	}
	var ferr error
	out.next, out.left, ferr = s.feed.remaining()
	if out.left && out.next.IsZero() {
		out.left = s.anythingLeft()
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		out.err = cause
	}
	out.err = cmp.Or(out.err, ferr)
	if out.err == nil && out.left && s.pub.Load() == nil && !out.next.After(time.Now()) {
		out.err = ErrUnknownPublisher
	}
	out.unreachable = out.err != nil
	if k := s.w.skim; k != nil {
		due(time.Now().Add(s.i.cfg.AdRetryMin)) // check whether the store has room again
		for _, sec := range k.sections {
			due(sec.trouble.Next)
		}
	} else if unread, err := s.unread(maxUnread); err == nil {
		for _, ad := range unread {
			due(ad.Trouble.Next)
		}
	}
	if s.awaitsEntries {
		due(time.Now().Add(s.i.cfg.RetryMin))
	}
	out.interrupted = out.left && !out.next.After(time.Now())
	return out
}

// anythingLeft reports whether any ad remains to be applied, whether or not it is due.
func (s *session) anythingLeft() bool {
	page, err := s.readBacklog(facts.Position{}, 1)
	return err != nil || len(page) > 0
}

// batchSize returns the number of ads to process in one batch. It is 1 unless entries are small and the publisher
// supports batch requests. The caller must hold mu.
func (s *session) batchSize() int {
	if s.cautious == 0 && s.weight <= smallEntries && s.batchClient(ipnihttp.HintEntryChunk) != nil {
		return ipnihttp.MaxBlocks
	}
	return 1
}

func (s *session) usesBatches() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.batchSize() > 1
}

// laneLimit returns the current limit on the number of lanes (goroutines that apply ads). The caller must hold mu.
func (s *session) laneLimit() int {
	waiting := s.i.cpuSlots.waiting.Load()
	if waiting >= contendedWaiters && s.i.runningLanes.Load() > crowdedLanes {
		return 1
	}
	if !s.served || waiting >= contendedWaiters || waiting >= contendedWaitersBatched && s.batchSize() > 1 {
		return min(firstLanes, s.i.maxLanes)
	}
	limit := min(s.i.maxLanes, laneBytes/(s.batchSize()*max(s.weight, adBytes)))
	if s.cautious > 0 {
		limit = min(limit, cautiousLanes)
	}
	return limit
}

// quotaLanes returns the limit that the disk quota puts on the number of lanes. Ads that are unfinished at a freeze take up space but
// cannot be found, so they must be a small part of the quota. The limit has no effect from a quota of 4 GiB. The caller must hold mu.
func (s *session) quotaLanes() int {
	const (
		steps    = 8 // a 32nd of the quota
		minLanes = 2 // so that one slow ad does not stop the others
	)
	return max(minLanes, steps*s.i.diskQuota.StepBytes()/max(s.weight, 1))
}

// addLanes starts more lanes (goroutines that apply ads) if there is work for them.
func (s *session) addLanes(ctx context.Context) {
	if s.pub.Load() == nil || s.follows {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.lanes < min(s.laneLimit(), s.quotaLanes()) && s.feed.needsLane(s.lanes) && ctx.Err() == nil {
		extra := s.lanes > 0
		if extra && !s.i.lanes.TryAcquire(1) {
			return // the limit across all publishers is reached
		}
		s.lanes++
		s.i.runningLanes.Add(1)
		s.wg.Go(func() {
			(&lane{session: s}).run(ctx)
			if extra {
				s.i.lanes.Release(1)
			}
		})
	}
}

// nextBatchSize returns how many ads the calling goroutine should apply next. It returns 0 if the goroutine must exit,
// because no work is left or the session is over its concurrency limit.
func (s *session) nextBatchSize(left bool) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !left || s.lanes > min(s.laneLimit(), s.quotaLanes()) {
		s.lanes--
		s.i.runningLanes.Add(-1)
		return 0
	}
	return s.batchSize()
}

func (s *session) hasServed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.served
}
