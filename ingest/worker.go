package ingest

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/multiformats/go-multiaddr"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/internal/base/text"
	"github.com/signpost-index/signpost/internal/base/wait"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store"
)

// headLagTimeout is how long the worker keeps polling the head if an announced ad is not in the chain yet. A publisher
// that uses a cache or a replica can serve its old head for a while.
const headLagTimeout = time.Hour

// While the signed head does not include an announced ad, the worker polls the head. The interval is lagRetry for the
// first two minutes. After that it is the age of the announce divided by lagDivisor, so that polling adds little to a
// delay that is already long.
const (
	lagRetry   = 2 * time.Second
	lagDivisor = 60
)

// handoffLagTimeout replaces headLagTimeout if this indexer took over the publisher from another indexer. This indexer
// does not know the ads from before the handoff, so it would never find one of those if it were announced. The timeout
// is therefore short. The same applies to ads that were only skimmed.
const handoffLagTimeout = time.Minute

// Each worker beyond fewWorkers adds Config.RetryMin to the result of firstPollRetry, up to maxPollRetryFactor times that. The limit is a
// minute by default.
const (
	fewWorkers         = 16
	maxPollRetryFactor = 120
)

// worker runs the sessions of one publisher, and sleeps between them. Its goroutine starts with the first sync request,
// and exits when no work and no future retries remain. Work that waits for a retry is stored on disk, so it survives a
// restart.
//
//	request ─► session ──► no work left: exit
//	  ▲           │ work is due later: sleep
//	  └───────────┘ publisher unreachable: back off
type worker struct {
	i         *Ingester
	publisher peer.ID
	ctx       context.Context
	stop      context.CancelFunc
	wake      chan struct{} // capacity 1; signaled when a sync request is stored in worker.next
	ended     chan struct{} // closed after the worker's last write

	// Guarded by Ingester.mu.
	next     syncRequest // the waiting sync request, which may be the retry of a failed one
	hasNext  bool        // a sync request is waiting
	fresh    bool        // a sync request has arrived since the last attempt
	explicit bool        // an explicit sync is queued or running
	failures int         // failed attempts while the publisher is unverified
	evicted  bool        // the worker was stopped to make room for other unverified publishers

	interrupt context.CancelCauseFunc // ends the running session; nil if there is none; also guarded by Ingester.mu

	// Used only by the worker's goroutine, or by the scanner while a session runs.
	tries        int           // failed attempts for the current sync request
	failed       time.Time     // time of the last failed attempt
	retryAt      time.Time     // time of the retry, unless an announce arrives earlier
	skim         *skim         // nil unless the log may not grow and a part of the chain is unread
	adLatency    time.Duration // how long the last ad of a walk took to load
	headWantedAt segment.Time  // the Reset for which the head was last requested, plus one
	limit        depthLimit    // limits of the last explicit sync; limit.from is cleared when a walk reaches it

	// Only the first failure of each streak is logged as a warning.
	headFailures    wait.Streak // ends when the publisher serves its head
	laggingHeads    wait.Streak // ends when the head includes the announced advertisements
	contentFailures wait.Streak // failures to fetch ads or entries; ends when no work is left
	overQuota       wait.Streak // ends when nothing is left to do

	// Used only by the worker's goroutine.
	mirrored cid.Cid // the head last written to the mirror
	// pub is the last session's client for the publisher, or nil. The next session uses it if no address is stored.
	pub                 *source
	diskWorkDue         time.Time             // when the work on disk is due; a sync request can start a session earlier
	left                bool                  // work remains on disk
	unreachableSessions int                   // consecutive sessions that could not reach the publisher
	pausedUntil         time.Time             // no session starts before this time, because of a quota
	hosts               []string              // IP addresses or names of an unverified publisher; see worker.admit
	hostsOf             []multiaddr.Multiaddr // the addresses from which the field hosts was computed
	earlyRetries        *rate.Limiter         // limits early retries; see maxEarlyRetries
}

func newWorker(i *Ingester, publisher peer.ID) *worker {
	ctx, cancel := context.WithCancel(i.ctx)
	hurry := rate.NewLimiter(rate.Every(i.cfg.AdRetryMin/maxEarlyRetries), maxEarlyRetries)
	return &worker{i: i, publisher: publisher, ctx: ctx, stop: cancel, wake: make(chan struct{}, 1),
		ended: make(chan struct{}), earlyRetries: hurry}
}

// put merges t into the waiting sync request, and returns the announces that were dropped because of maxNotices. The
// caller must hold Ingester.mu.
func (w *worker) put(t syncRequest) (over []notice) {
	if t.asked.IsZero() {
		t.asked = time.Now()
	}
	if t.since.IsZero() {
		t.since = t.asked
	}
	over = w.next.merge(t)
	w.hasNext, w.fresh = true, true
	wait.Wake(w.wake)
	return over
}

func (w *worker) run() {
	defer w.stop()
	defer w.stopSkim()
	for w.ctx.Err() == nil {
		at, ok := w.due()
		switch d := time.Until(at); {
		case !ok && w.exitIfIdle():
			return
		case ok && d > 0:
			wait.Or(w.ctx, d, w.wake)
		case ok:
			w.work()
		}
	}
	w.stopped()
}

// due returns the time at which the next session should start. ok is false if no work remains.
func (w *worker) due() (at time.Time, ok bool) {
	at, ok = w.requestDueAt()
	if w.left && (!ok || w.diskWorkDue.Before(at)) {
		at, ok = w.diskWorkDue, true
	}
	if w.pausedUntil.After(at) {
		at = w.pausedUntil
	}
	return at, ok
}

// requestDueAt returns the time at which the waiting sync request is due, and whether there is such a request. After a
// failure, the next attempt waits for at least Config.RetryMin, however often the publisher announces.
func (w *worker) requestDueAt() (at time.Time, ok bool) {
	w.i.mu.Lock()
	defer w.i.mu.Unlock()
	at = w.retryAt
	if w.fresh {
		at = w.failed.Add(w.i.cfg.RetryMin)
	}
	return at, w.hasNext
}

// requestIsDue reports whether a sync request is due.
func (w *worker) requestIsDue() bool {
	at, ok := w.requestDueAt()
	return ok && !time.Now().Before(at)
}

// hasNewRequest reports whether a sync request has arrived since the last attempt. Any goroutine may call it.
func (w *worker) hasNewRequest() bool {
	w.i.mu.Lock()
	defer w.i.mu.Unlock()
	return w.fresh
}

// takeRequest removes and returns the waiting sync request, if it is due.
func (w *worker) takeRequest() (syncRequest, bool) {
	if !w.requestIsDue() {
		return syncRequest{}, false
	}
	w.i.mu.Lock()
	defer w.i.mu.Unlock()
	select {
	case <-w.wake:
	default:
	}
	t := w.next
	w.next, w.hasNext, w.fresh = syncRequest{}, false, false
	return t, true
}

// requestFailed schedules the retry of a sync request that has failed, or abandons the request.
func (w *worker) requestFailed(t syncRequest, err error) {
	unverified := w.i.isUnverified(w.publisher)
	w.tries++
	w.i.reportFailed(w.publisher, t.notices)
	if w.giveUp(t, err, unverified) {
		w.i.log.Warn("sync abandoned", "publisher", w.publisher, "heads", text.All(t.notices), "tries", w.tries, "err", err)
		w.requestDone(t)
		return
	}
	lagging := errors.Is(err, ErrNotInChain)
	age := time.Since(t.asked)
	var delay time.Duration
	switch {
	case lagging && (!unverified || age < lagDivisor*lagRetry):
		w.tries = 0 // the publisher responded, so a later error starts a new backoff
		delay = min(max(lagDelay(age), w.i.cfg.RetryMin), w.i.cfg.RetryMax)
	case unverified:
		delay = wait.Backoff(w.tries, w.i.cfg.RetryMin, w.i.cfg.AdRetryMax)
	case len(t.notices) == 0 && w.i.status.Of(w.publisher).unreachable.Load():
		delay = wait.Backoff(w.tries, w.i.firstPollRetry(), w.i.cfg.RetryMax)
	default:
		delay = wait.Backoff(w.tries, w.i.cfg.RetryMin, w.i.cfg.RetryMax)
	}
	streak := &w.headFailures
	if lagging {
		w.headServed()
		streak = &w.laggingHeads
	}
	level := streak.Fail(slog.LevelWarn)
	if w.ctx.Err() != nil { // the worker was stopped, so the publisher is not at fault
		level = slog.LevelDebug
	}
	w.i.log.Log(w.ctx, level, "sync will be retried", "publisher", w.publisher, "heads", text.All(t.notices), "in", delay, "err", err)
	t.lagging = lagging
	w.failed = time.Now()
	w.requeue(t, w.failed.Add(delay))
	w.i.status.Of(w.publisher).failedUntil(w.retryAt, err)
	if unverified {
		w.i.mu.Lock()
		defer w.i.mu.Unlock()
		w.failures++
		w.i.limits.roster.Failed(w.publisher)
	}
}

// firstPollRetry returns the initial backoff for an unreachable publisher that has not announced anything. A restart or a failover polls
// all publishers, of which hundreds may be dead. The backoff therefore grows with the number of workers, which limits the total rate of
// retries. An announce still ends it.
func (i *Ingester) firstPollRetry() time.Duration {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.cfg.RetryMin * time.Duration(min(max(len(i.workers)-fewWorkers, 1), maxPollRetryFactor))
}

// headServed ends a streak of failures to fetch the head.
func (w *worker) headServed() {
	if n := w.headFailures.End(); n > 0 {
		w.i.log.Info("publisher responds again", "publisher", w.publisher, "failures", n)
	}
}

// lagDelay returns how long to wait before polling the head again for an announced ad that is not in the chain yet. The
// delay grows with the age of the announce. If the ad never appears, the worker makes about 270 requests before it
// gives up.
func lagDelay(age time.Duration) time.Duration {
	return max(min(age, lagRetry), age/lagDivisor)
}

// requeue schedules the sync request t for the given time. A new announce can make the request due earlier.
func (w *worker) requeue(t syncRequest, at time.Time) {
	w.retryAt = at
	w.i.mu.Lock()
	defer w.i.mu.Unlock()
	w.i.reportFailed(w.publisher, t.merge(w.next))
	w.next, w.hasNext = t, true
}

// requestHead makes the worker fetch the publisher's head, unless it is going to do that anyway.
func (w *worker) requestHead() {
	if _, waiting := w.requestDueAt(); !waiting {
		w.requeue(syncRequest{asked: time.Now()}, time.Now())
	}
}

// waitingAddrs returns the addresses that have been announced since the session started on its current sync request.
func (w *worker) waitingAddrs() []multiaddr.Multiaddr {
	w.i.mu.Lock()
	defer w.i.mu.Unlock()
	return w.next.addrs
}

// requestDone is called when a sync request has succeeded or was abandoned. It resets the retry state and deletes the
// request's stored announces.
func (w *worker) requestDone(t syncRequest) {
	w.tries, w.failed, w.retryAt = 0, time.Time{}, time.Time{}
	w.forget(t.notices)
}

func (w *worker) forget(notices []notice) {
	for _, n := range notices {
		w.i.forgetAnnounce(w.publisher, n.head)
	}
}

// giveUp reports whether to abandon a failed sync request instead of retrying it with backoff. A request is abandoned
// if the publisher has no address, is no longer allowed, or is still unverified after tryUnverifiedFor.
func (w *worker) giveUp(t syncRequest, err error, unverified bool) bool {
	if isLocalError(err) {
		return false
	}
	if errors.Is(err, ErrUnknownPublisher) {
		return true
	}
	return w.i.cfg.Allow(w.publisher) != nil || unverified && time.Since(t.asked) >= w.i.tryUnverifiedFor
}

// spreadPoll delays a sync that no announce has caused if many start together, as after a restart or a takeover. An announce ends the
// delay.
func (w *worker) spreadPoll() {
	var delay time.Duration
	w.i.mu.Lock()
	if w.fresh && len(w.next.notices) == 0 {
		delay = w.i.polls.Delay(len(w.i.workers))
		select {
		case <-w.wake: // the signal for this request
		default:
		}
	}
	w.i.mu.Unlock()
	if delay > 0 {
		wait.Or(w.ctx, delay, w.wake)
	}
}

// work runs one session and records which work remains.
func (w *worker) work() {
	w.spreadPoll()
	duty := w.duty()
	if w.leaveToReader(duty) {
		return
	}
	slots, unverified := w.i.slots, w.i.isUnverified(w.publisher)
	if unverified {
		if !w.admit() {
			return
		}
		slots = w.i.unverifiedSlots
	}
	ctx, interrupt := context.WithCancelCause(w.ctx)
	defer interrupt(nil)
	seat := &seat{wake: w.wake, interrupt: interrupt}
	if seat.take(ctx, slots, w.hasNewRequest()) != nil {
		return
	}
	defer seat.leave()
	growStack()
	start := time.Now()
	w.setInterrupt(interrupt)
	duty = w.duty() // a later change interrupts the session
	s := w.i.newSession(w, seat.expired)
	s.follows = duty == placement.Follow
	if unverified {
		s.unverifiedSeat = seat
	}
	out := s.run(ctx)
	w.setInterrupt(nil)
	if w.ctx.Err() != nil {
		return
	}
	if errors.Is(out.err, errNotReading) {
		w.left, w.diskWorkDue = true, time.Now()
		return
	}
	w.i.metrics.syncSeconds.Observe(time.Since(start).Seconds())
	w.left, w.diskWorkDue = out.left, out.next
	w.noteOutcome(out)
	w.noteActivity(out, duty)
	if out.err == nil && !out.left && w.failed.IsZero() {
		w.clearError()
		w.overQuota.End()
		if n := w.contentFailures.End(); n > 0 {
			w.i.log.Info("publisher has no failing advertisements any more", "publisher", w.publisher, "failures", n)
		}
	}
	if !out.interrupted {
		w.i.mu.Lock()
		w.explicit = w.hasNext && w.next.explicit
		w.i.mu.Unlock()
	}
}

func (w *worker) setInterrupt(interrupt context.CancelCauseFunc) {
	w.i.mu.Lock()
	defer w.i.mu.Unlock()
	w.interrupt = interrupt
}

// clearError deletes the publisher's last error after a session that has left nothing to do.
func (w *worker) clearError() {
	last, _ := w.i.cfg.Store.PublisherError(w.publisher)
	if last == "" || w.i.isUnverified(w.publisher) {
		return
	}
	if err := w.i.cfg.Store.SetError(w.publisher, "", time.Time{}); err != nil && !isLocalError(err) {
		w.i.log.Warn("cannot clear the publisher's last error", "publisher", w.publisher, "err", err)
	}
}

// noteOutcome records the result of a session, and delays the next one if the publisher was unreachable or exceeded
// its quota.
func (w *worker) noteOutcome(out outcome) {
	if out.err == nil {
		w.i.metrics.syncsDone.Inc()
		w.unreachableSessions = 0
		return
	}
	w.i.metrics.syncsFailed.Inc()
	if !errors.Is(out.err, store.ErrFailed) && !errors.Is(out.err, store.ErrClosed) {
		if err := w.i.noteError(w.publisher, out.err); err != nil {
			w.i.log.Warn("cannot record the publisher's last error", "publisher", w.publisher, "err", err)
		}
	}
	if !out.unreachable {
		return
	}
	if over, ok := errors.AsType[*overAllowance](out.err); ok {
		w.pausedUntil = over.until
		level := w.overQuota.Fail(slog.LevelWarn)
		w.i.log.Log(w.ctx, level, "publisher has used up its quota", "publisher", w.publisher, "in", time.Until(over.until), "err", over)
		return
	}
	w.unreachableSessions++
	status := w.i.status.Of(w.publisher)
	status.unreachable.Store(true)
	if _, down := errors.AsType[unreachableError](out.err); down {
		status.downSince.CompareAndSwap(nil, new(time.Now()))
	}
	delay := wait.Backoff(w.unreachableSessions, w.i.cfg.RetryMin, w.i.cfg.RetryMax)
	if at := time.Now().Add(delay); at.After(w.diskWorkDue) {
		w.diskWorkDue = at
	}
	level := w.contentFailures.Fail(slog.LevelWarn)
	w.i.log.Log(w.ctx, level, "session ended early", "publisher", w.publisher, "in", delay, "tries", w.unreachableSessions, "err", out.err)
}

// exitIfIdle removes the worker from the ingester and returns true, unless work has arrived in the meantime.
func (w *worker) exitIfIdle() bool {
	w.i.mu.Lock()
	defer w.i.mu.Unlock()
	if w.hasNext {
		return false
	}
	delete(w.i.workers, w.publisher)
	w.i.removeUnverified(w.publisher)
	return true
}

// stopped removes a stopped worker from the ingester. If the worker has a sync request that it has not attempted yet, a
// new worker is started for that request.
func (w *worker) stopped() {
	w.i.mu.Lock()
	delete(w.i.workers, w.publisher)
	w.i.removeUnverified(w.publisher)
	t, again := w.next, w.fresh
	if w.evicted {
		w.i.status.Remove(w.publisher)
	}
	w.i.mu.Unlock()
	if !again {
		return
	}
	if err := w.i.enqueue(w.publisher, t); err != nil && !errors.Is(err, ErrClosed) {
		w.i.log.Debug("queued sync dropped", "publisher", w.publisher, "err", err)
	}
}

// isLocalError reports whether err is caused by this indexer's store, and not by the publisher.
func isLocalError(err error) bool {
	return errors.Is(err, store.ErrFailed) || errors.Is(err, store.ErrNoSpace) || errors.Is(err, store.ErrClosed) ||
		errors.Is(err, store.ErrLogBusy) || errors.Is(err, store.ErrNotOwner)
}

// forgetAnnounce deletes a stored announce that has been handled.
func (i *Ingester) forgetAnnounce(publisher peer.ID, head cid.Cid) {
	if err := i.cfg.Store.DropAnnounced(publisher, head); err != nil && !errors.Is(err, store.ErrClosed) {
		i.log.Warn("cannot delete a stored announce", "publisher", publisher, "head", head, "err", err)
	}
}
