package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/ingest/ipnisync/ipnihttp"
	"github.com/signpost-index/signpost/store"
)

const (
	// maxLanes of a publisher work at once, with small entries. At 2,000 ads a second they hide
	// 64 ms of round trip: an ad of the backlog takes two.
	maxLanes = 256
	// laneBytes bounds the lanes times the size of what each has in work. That is taken for
	// firstWeight before a block of entries has come, and for adBytes an ad at least.
	laneBytes   = 32 << 20
	firstWeight = 1 << 20
	adBytes     = 10 << 10
	// While so many lanes wait for the processor, as those of several publishers do, no more than
	// firstLanes of each work: others would only hold more memory. All lanes of one publisher with
	// large entries may wait, so that blocks are at hand while the next ones are under way from far.
	// Lanes that take many small ads at once would get fewer each, and need more requests.
	crowded      = 32
	crowdedSmall = 8
	firstLanes   = 4
	// freshLanes more may work after each new head, up to maxFreshLanes, so that new content
	// does not wait for a backlog that is slow.
	freshLanes    = 4
	maxFreshLanes = 16
	// growEvery is when a session looks again whether more lanes can work.
	growEvery = 100 * time.Millisecond
	// maxFailures of the way in a row, with no success between, end a session.
	maxFailures = 3
	// maxMissing is how many blocks in a row a publisher may not have, before it
	// is left alone for a while.
	maxMissing = 64
)

// session is one stretch of work with one publisher.
//
//	scanner ──► head ──► walk back ──► pending ads on disk ──► feed
//	                                                            │
//	lanes ◄─── one ad each: verify, fetch entries, Put, Commit ◄─┘
//
// The scanner takes new targets while the lanes work, so that a new head never
// waits for a backlog.
type session struct {
	i         *Ingester
	w         *worker
	publisher peer.ID
	st        *statusEntry
	feed      *feed
	// recovered is closed when the store has lost what was not durable since the
	// session began: what was read of it before may be wrong.
	recovered <-chan struct{}
	stop      context.CancelCauseFunc
	used      time.Duration // of the processor; see slots

	known map[cid.Cid]bool // see recall; of the scanner
	// hurried: gaps below it are tried before their time, while that succeeds. Of the
	// scanner.
	hurried store.Position

	gaveUp bool // see outcome; of the scanner

	ahead   *ahead         // of the scanner
	fetches sync.WaitGroup // of blocks that are not needed yet

	pub atomic.Pointer[source] // replaced when a head was fetched elsewhere

	mu       sync.Mutex // guards the fields below
	lanes    int
	fresh    int // lanes more for new heads
	weight   int // of a block of entries: its smoothed size in bytes
	wg       sync.WaitGroup
	failures int  // of the way, in a row
	missing  int  // blocks not had, in a row
	served   bool // a block was served
}

// source is a publisher as dialled.
type source struct{ Publisher }

// outcome is how a session ended.
type outcome struct {
	next        time.Time // when what is left is due
	left        bool      // something is left on disk
	interrupted bool      // something is due at once
	gaveUp      bool      // a revisit ended with an error, which stays the last error
	away        bool      // the publisher could not be reached
	err         error
}

// errRecovered ends a session that began before the store failed and recovered.
var errRecovered = fmt.Errorf("the store has recovered since this session began: %w", store.ErrFailed)

// isCurrent ends the session if the store has recovered from a failure since it began: what the
// session knows of the chain may be lost.
func (s *session) isCurrent() error {
	select {
	case <-s.recovered:
		s.stop(errRecovered)
		return errRecovered
	default:
		return nil
	}
}

// errAway ends a session with a publisher that cannot be reached.
type errAway struct{ error }

func (e errAway) Unwrap() error { return e.error }

func (i *Ingester) newSession(w *worker, slot *slot) *session {
	s := &session{
		i: i, w: w, publisher: w.publisher,
		st:     i.status.Of(w.publisher),
		known:  make(map[cid.Cid]bool),
		weight: firstWeight,

		recovered: i.cfg.Store.Recovered(), // before anything is read of the chain
	}
	s.feed = newFeed(s.readBacklog, slot.over)
	return s
}

func (s *session) readBacklog(again bool, after store.Position, limit int) ([]store.PendingAd, error) {
	read := s.i.cfg.Store.Backlog
	if again {
		read = s.i.cfg.Store.AgainBacklog
	}
	ads, err := read(s.publisher, after, limit)
	now := time.Now()
	for n := range ads {
		ads[n].Trouble = resumeTrouble(ads[n].Trouble, now, s.longestBackoff())
	}
	return ads, err
}

// readScans returns the unfinished walks, newest first.
func (s *session) readScans() ([]store.Scan, error) {
	scans, err := s.i.cfg.Store.Scans(s.publisher)
	now := time.Now()
	for n := range scans {
		scans[n].Trouble = resumeTrouble(scans[n].Trouble, now, s.longestBackoff())
	}
	return scans, err
}

// longestBackoff returns the limit of the backoff for an advertisement or a gap; see lane.later.
func (s *session) longestBackoff() time.Duration {
	return max(s.i.cfg.AdRetryMax, s.i.cfg.RetryMin)
}

// run works until nothing is due, the time slice is over, or the publisher
// cannot be reached.
func (s *session) run(ctx context.Context) (out outcome) {
	if err := s.i.cfg.Allow(s.publisher); err != nil {
		if t, ok := s.w.takeTarget(); ok {
			s.w.targetFailed(t, err)
		}
		return outcome{err: err} // pending ads stay on disk, and none of them is applied
	}
	ctx, span := s.i.span(ctx, "sync", "publisher", s.publisher)
	defer func() { endSpan(span, out.err) }()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	s.stop = stop
	s.st.begin(s.i.cfg.Store.Progress(s.publisher).Pending)
	s.pub.Store(s.w.pub)
	if stored := s.dialStored(); stored != nil {
		s.pub.Store(stored)
	}
	s.ahead = newAhead(ctx, s)
	if !s.w.wantsTarget() { // else failures at an old address could end the session before the new one is found
		s.grow(ctx)
	}
	err := s.scanner(ctx)
	s.ahead.cancel()
	s.wg.Wait()
	s.fetches.Wait()
	s.feed.stop()
	s.w.pub = s.pub.Load()
	s.i.syncShortly() // other parts see only what is durable
	s.mirrorHead(ctx)
	out = s.outcome(ctx, err)
	s.st.end(out.err)
	return out
}

func (s *session) outcome(ctx context.Context, err error) outcome {
	out := outcome{err: err, gaveUp: s.gaveUp}
	due := func(at time.Time) {
		if !out.left || at.Before(out.next) {
			out.next, out.left = at, true
		}
	}
	var ferr error
	if out.next, out.left, ferr = s.feed.remaining(); out.left && out.next.IsZero() {
		out.left = s.anythingLeft()
	}
	if cause := context.Cause(ctx); cause != nil && !errors.Is(cause, context.Canceled) {
		out.err = cause
	}
	out.err = cmp.Or(out.err, ferr)
	if _, err := s.dueRevisit(); err != nil { // the last ad may have asked for another walk
		out.err = errors.Join(out.err, err)
	}
	if rv := s.w.revisit; rv != nil {
		due(rv.trouble.Next)
	}
	if out.err == nil && out.left && s.pub.Load() == nil && !out.next.After(time.Now()) {
		out.err = ErrUnknownPublisher
	}
	out.away = out.err != nil
	if scans, err := s.readScans(); err == nil {
		for _, sc := range scans {
			due(sc.Trouble.Next)
		}
	}
	out.interrupted = out.left && !out.next.After(time.Now())
	return out
}

// anythingLeft says whether there is something to be applied at all.
func (s *session) anythingLeft() bool {
	for _, again := range []bool{false, true} {
		if page, err := s.readBacklog(again, 0, 1); err != nil || len(page) > 0 {
			return true
		}
	}
	return false
}

// atOnce is how many ads a lane takes: many if their entries are small, and the publisher serves
// many blocks with one request. The caller holds mu, as for most.
func (s *session) atOnce() int {
	if s.weight <= smallEntries && s.bulk(ipnihttp.HintEntryChunk) != nil {
		return ipnihttp.MaxBlocks
	}
	return 1
}

// most is how many lanes may work.
func (s *session) most() int {
	waiting := s.i.turns.waiting.Load()
	if !s.served || s.failures > 0 || waiting >= crowded || waiting >= crowdedSmall && s.atOnce() > 1 {
		return min(firstLanes, s.i.maxLanes)
	}
	return min(s.i.maxLanes, laneBytes/(s.atOnce()*max(s.weight, adBytes))) + s.fresh
}

// grow lets more lanes begin if there is something for them.
func (s *session) grow(ctx context.Context) {
	if s.pub.Load() == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for s.lanes < s.most() && s.feed.more() && ctx.Err() == nil {
		extra := s.lanes > 0
		if extra && !s.i.lanes.TryAcquire(1) {
			return // of all publishers together there are enough
		}
		s.lanes++
		s.wg.Go(func() {
			(&lane{session: s}).run(ctx)
			if extra {
				s.i.lanes.Release(1)
			}
		})
	}
}

// goesOn tells a lane how many ads it takes next. It is 0 if the lane ends, because nothing is left
// or there are too many lanes.
func (s *session) goesOn(left bool) (atOnce int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !left || s.lanes > s.most() {
		s.lanes--
		return 0
	}
	return s.atOnce()
}

// hasNewHead makes room for the ads of a new head.
func (s *session) hasNewHead() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.i.maxLanes > 1 {
		s.fresh = min(s.fresh+freshLanes, maxFreshLanes)
	}
}

// failed notes that the publisher has not served a block, and ends the session when that goes on.
func (s *session) failed(err error, k kind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch k {
	case troubleWay:
		s.failures++
	case troubleBlock:
		s.missing++
	}
	if s.failures >= maxFailures || s.missing >= maxMissing {
		s.stop(errAway{err})
	}
}

func (s *session) hasServed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.served
}

// fetch fetches one block, to be released.
func (s *session) fetch(ctx context.Context, c cid.Cid, hint ipnihttp.Hint) (ipnihttp.Block, error) {
	p := s.pub.Load()
	if p == nil {
		return ipnihttp.Block{}, ErrUnknownPublisher
	}
	start := time.Now()
	block, err := p.Fetch(ctx, c, hint, s.i.memory)
	if err != nil {
		return ipnihttp.Block{}, err
	}
	s.fetched(time.Since(start), hint, block.Bytes)
	return block, nil
}

// fetched notes what came with one request.
func (s *session) fetched(took time.Duration, hint ipnihttp.Hint, block []byte) {
	s.i.metrics.fetchSeconds.Observe(took.Seconds())
	s.i.metrics.blocksFetched.Inc()
	s.i.metrics.bytesFetched.Add(float64(len(block)))
	s.use(0, int64(len(block)))
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failures, s.missing, s.served = 0, 0, true
	if hint == ipnihttp.HintEntryChunk {
		s.weight += (len(block) - s.weight) / 8
	}
}

// quick is a Publisher that may serve lists of its chain (ipnihttp.ListPath), and many small blocks with
// one request.
type quick interface {
	List(ctx context.Context, before cid.Cid) ([]cid.Cid, error)
	ServesBlocks(hint ipnihttp.Hint) bool
	Blocks(ctx context.Context, cids []cid.Cid, hint ipnihttp.Hint, budget *ipnihttp.Budget) [][]byte
}

// bulk is the publisher if it serves many blocks of a kind with one request; else nil.
func (s *session) bulk(hint ipnihttp.Hint) quick {
	p := s.pub.Load()
	if p == nil || s.i.cfg.MirrorFrom != nil {
		return nil
	}
	if b, ok := p.Publisher.(quick); ok && b.ServesBlocks(hint) {
		return b
	}
	return nil
}

// fetchMany fetches blocks that are probably small with one request, if the publisher serves that.
// It returns those that have come.
func (s *session) fetchMany(ctx context.Context, cids []cid.Cid, hint ipnihttp.Hint) map[cid.Cid][]byte {
	b := s.bulk(hint)
	if b == nil || len(cids) < 2 {
		return nil
	}
	start, came := time.Now(), make(map[cid.Cid][]byte)
	for n, block := range b.Blocks(ctx, cids, hint, s.i.memory) {
		if block != nil {
			s.fetched(time.Since(start), hint, block)
			came[cids[n]] = block
		}
	}
	return came
}

// use counts what the publisher uses, and ends the session when that is too much.
func (s *session) use(ads, bytes int64) {
	if err := s.i.allowances.use(s.publisher, ads, bytes); err != nil {
		s.i.metrics.overAllowance.Inc()
		s.stop(errAway{err})
	}
}
