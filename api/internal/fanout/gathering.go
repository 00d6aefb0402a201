package fanout

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker"
	"github.com/signpost-index/signpost/api/internal/pending"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// queueLen is the number of results that a lookup buffers for its consumer. Backends block when the buffer is full, but
// the size is enough for nearly every lookup.
const queueLen = 32

// checkedResults is the number of results from each backend that are checked for newer versions. Backends send the best
// results first, and most clients use only those.
const checkedResults = 1024

// largeAnswerTimeout is how long a backend may take to start a large answer, unless it needs a long timeout.
const largeAnswerTimeout = 2 * time.Second

// event carries one result from a backend, or marks the end of its answer.
type event struct {
	backend int
	result  find.ProviderResult
	ended   bool
	omitted selection.Omitted // set in the event that ends an answer
	err     error             // set in the event that ends an answer
}

// gathering is the state of one lookup in flight. Only the calling goroutine modifies it. The goroutines that query
// backends communicate through the events channel and the two atomic counters.
type gathering struct {
	meter      *meter
	ctx        context.Context // passed to the backends; when it is done, g.events is no longer read
	backends   []*link         // the backends that may have the key
	first      int             // the backends from this index on are in reserve
	skipped    []string        // backends that may have the key, but are not queried because they are stale
	router     *router
	wait       time.Duration      // timeout for each backend's first result
	events     chan event         // from backends queried in the background; nil if there are none
	cancel     context.CancelFunc // cancels ctx; set when the events channel is created
	open       int                // number of backends queried in the background whose answer has not ended
	sufficient bool               // the answer is complete without the backends that have not answered
	arrived    atomic.Int32       // count of results and end-of-answer signals received
	finished   atomic.Int32       // number of backends that have answered completely
	errs       []error            // each backend's error; nil for success or a denial
	denial     denial

	suspects    []suspect // see suspect.go
	unconfirmed []string  // the backends that count as unresponsive because of their suspect results

	query    selection.Query
	omitted  []selection.Omitted     // what each backend omitted from its answer
	received [][]find.ProviderResult // each backend's first results (see recordResult); nil with only one backend
}

// newGathering returns the initial state of a lookup.
func newGathering(ctx context.Context, m *meter, q selection.Query, rt *router, asked []*link, first int, skipped []string) *gathering {
	g := &gathering{
		meter:    m,
		ctx:      ctx,
		query:    q,
		backends: asked,
		first:    first,
		skipped:  skipped,
		router:   rt,
		wait:     m.adaptiveTimeout(),
		errs:     slices.Repeat([]error{errPending}, len(asked)),
		omitted:  make([]selection.Omitted, len(asked)),
	}
	if len(asked) > 1 {
		g.received = make([][]find.ProviderResult, len(asked))
	}
	return g
}

// errPending is the placeholder error in gathering.errs for a backend that has not finished its answer, or is in reserve.
var errPending = errors.New("asked")

// lookup is a lookup that was started on a multiplexed connection, or at the indexer in this process.
type lookup = pending.Lookup[find.ProviderResult]

// queryAll queries the backends and passes every result to the callback. It returns false as soon as the
// callback does.
func (g *gathering) queryAll(mh multihash.Multihash, give func(find.ProviderResult) bool) bool {
	if len(g.backends) == 1 && g.backends[0].client != nil {
		return g.askInline(0, mh, give)
	}
	defer func() {
		if g.cancel != nil {
			g.cancel()
		}
	}()
	if g.first < len(g.backends) {
		return g.queryWithReserve(mh, give)
	}
	// Wait for a backend even if other backends have all the content that it last reported. There is no reserve, so it may be
	// the only one with some results, or with a denial.
	return g.start(0, len(g.backends), mh, give) && g.receive(give, nil, func() bool { return false })
}

// queryWithReserve is queryAll for a lookup that has a reserve. It queries the reserve only if another backend fails or is slow,
// and then waits only until the answer is complete.
func (g *gathering) queryWithReserve(mh multihash.Multihash, give func(find.ProviderResult) bool) bool {
	began := time.Now()
	if !g.start(0, g.first, mh, give) {
		return false
	}
	if g.open > 0 {
		hedge := time.NewTimer(g.meter.hedgeDelay() - time.Since(began))
		defer hedge.Stop()
		if !g.receive(give, hedge.C, g.hasFailure) {
			return false
		}
	}
	if g.open > 0 && !g.hasFailure() && !g.meter.hedges.Allow() {
		// So many lookups are slow that more requests would only add to the load.
		if !g.receive(give, nil, g.hasFailure) {
			return false
		}
	}
	if g.checkSufficient() || g.ctx.Err() != nil {
		return true
	}
	g.meter.metrics.hedged.Inc()
	if !g.start(g.first, len(g.backends), mh, give) || !g.receive(give, nil, g.checkSufficient) {
		return false
	}
	for i, l := range g.backends[:g.first] {
		if g.errs[i] != nil && g.ctx.Err() == nil {
			g.router.avoid(l)
		}
	}
	return true
}

// hasFailure reports whether a backend has ended its answer with an error.
func (g *gathering) hasFailure() bool {
	return slices.ContainsFunc(g.errs, func(err error) bool { return err != nil && err != errPending })
}

// checkSufficient updates and returns g.sufficient.
func (g *gathering) checkSufficient() bool {
	g.sufficient = g.router.completeWithoutReserve(g.unresponsive(), time.Now())
	return g.sufficient
}

// start queries the backends g.backends[from:to]. It returns false as soon as the callback does.
//
// Starting a goroutine and passing events costs more than a lookup on a multiplexed connection. Responses that arrive
// promptly on such a connection are therefore read inline, and goroutines are started only for the remaining backends.
func (g *gathering) start(from, to int, mh multihash.Multihash, give func(find.ProviderResult) bool) bool {
	started := make([]lookup, to)
	for i := from; i < to; i++ {
		if err := g.backends[i].rejection(); err != nil {
			g.meter.observe(g.backends[i].Name, 0, err)
			g.errs[i] = err
			continue
		}
		started[i] = g.startPending(i, mh)
		if started[i] == nil {
			g.askInBackground(i, mh, nil)
		}
	}
	pending.Send(started...)
	for i, s := range started {
		switch {
		case s == nil:
		case !pending.Await(s, g.meter.inlineWait()):
			g.askInBackground(i, mh, s)
		case !g.readAnswer(i, s, give):
			return false
		}
	}
	return true
}

// startPending starts a lookup at backend i that needs no goroutine of its own. It returns nil if that is not possible.
func (g *gathering) startPending(i int, mh multihash.Multihash) lookup {
	l := g.backends[i]
	// A direct read bypasses the find API, which delays lookups until a starting indexer knows the pool's policy.
	if g.router.readsDirectly.Load() && l.isLocal() {
		if started := l.reader.Start(mh, l.source); started != nil {
			return started
		}
	}
	if l.client == nil || l.tripped.Load() {
		return nil
	}
	return l.client.Start(g.ctx, mh)
}

// receive passes the results of the backends that are queried in the background to the callback, and returns false as soon as
// the callback does. It returns true when all of them have answered, when the timeout fires, or when done returns true.
func (g *gathering) receive(give func(find.ProviderResult) bool, timeout <-chan time.Time, done func() bool) bool {
	if done() {
		return true
	}
	for g.open > 0 {
		var e event
		select {
		case e = <-g.events:
		case <-timeout:
			return true
		case <-g.ctx.Done():
			return true
		}
		switch {
		case g.errs[e.backend] != errPending: // the backend has already timed out
		case e.ended:
			g.recordOutcome(e.backend, e.omitted, e.err)
			g.open--
			if done() {
				return true
			}
		case !g.pass(e.backend, e.result, give):
			return false
		}
	}
	return true
}

// askInline queries backend i in the calling goroutine. It returns false if the callback does.
func (g *gathering) askInline(i int, mh multihash.Multihash, give func(find.ProviderResult) bool) bool {
	more := true
	omitted, err := g.queryBackend(i, mh, nil, func(r find.ProviderResult) bool {
		more = g.pass(i, r, give)
		return more
	})
	g.recordOutcome(i, omitted, err)
	return more
}

// readAnswer passes on the results of backend i, whose whole answer has arrived. It returns false as soon as the callback does.
func (g *gathering) readAnswer(i int, answered lookup, give func(find.ProviderResult) bool) bool {
	l := g.backends[i]
	l.noteSuccess()
	g.meter.observeAnswer(l, answered.Elapsed())
	g.arrived.Add(1)
	g.finished.Add(1)
	g.errs[i] = nil
	for _, r := range answered.Results() {
		if !g.pass(i, r, give) {
			return false
		}
	}
	return true
}

// pass passes a result of backend i to the callback, unless it is suspect. It returns false if the callback does.
func (g *gathering) pass(i int, r find.ProviderResult, give func(find.ProviderResult) bool) bool {
	if g.withhold(i, r) {
		return true
	}
	g.recordResult(i, r)
	return give(r)
}

// askInBackground queries backend i in a new goroutine, which reports to g.events. inFlight is a lookup that was
// already sent to that backend, or nil.
func (g *gathering) askInBackground(i int, mh multihash.Multihash, inFlight lookup) {
	if g.events == nil {
		g.ctx, g.cancel = context.WithCancel(g.ctx)
		g.events = make(chan event, queueLen)
	}
	g.open++
	go func() {
		omitted, err := g.queryBackend(i, mh, inFlight, func(r find.ProviderResult) bool {
			return g.sendEvent(event{backend: i, result: r})
		})
		g.sendEvent(event{backend: i, ended: true, omitted: omitted, err: err})
	}()
}

// recordResult records a result of backend i so that newerVersions can check later whether it is outdated. While a backend is
// stale, any result may be needed to confirm a suspect.
func (g *gathering) recordResult(i int, r find.ProviderResult) {
	limit := checkedResults
	if len(g.router.Stale()) > 0 {
		limit = selection.MaxLimit
	}
	if g.received != nil && len(g.received[i]) < limit {
		g.received[i] = append(g.received[i], r)
	}
}

// withhold keeps a result of backend i back if it is suspect, and reports whether it has. If there are too many to keep, it drops the
// result, and the backend is treated as unresponsive.
func (g *gathering) withhold(i int, r find.ProviderResult) bool {
	name := g.backends[i].Name
	replica := distrustedSource(g.router.Coverage, name, &r)
	switch {
	case replica == nil:
		return false
	case len(g.suspects) < selection.MaxLimit:
		g.suspects = append(g.suspects, suspect{name, r, replica})
	case !slices.Contains(g.unconfirmed, name):
		g.unconfirmed = append(g.unconfirmed, name)
	}
	return true
}

// resolveSuspects completes g.unconfirmed, and returns the withheld results that must be used after all.
func (g *gathering) resolveSuspects() []find.ProviderResult {
	if len(g.suspects) == 0 {
		return nil
	}
	truncated := slices.Contains(g.omitted, selection.Truncated)
	failed := missingOf(g.backends, g.errs)
	needed, unconfirmed := resolveSuspects(&g.query, g.suspects, slices.Concat(g.received...), failed, truncated)
	g.unconfirmed = tracker.SortedUnion(g.unconfirmed, unconfirmed)
	return needed
}

// sendEvent sends an event to the calling goroutine of the lookup. It returns false if the lookup has ended.
func (g *gathering) sendEvent(e event) bool {
	select {
	case g.events <- e:
		return true
	case <-g.ctx.Done():
		return false
	}
}

// queryBackend queries backend i through its circuit breaker. If a lookup was already sent to the backend (inFlight is
// not nil), queryBackend reads that lookup's response instead of sending a new one.
func (g *gathering) queryBackend(
	i int, mh multihash.Multihash, inFlight lookup, give func(find.ProviderResult) bool,
) (omitted selection.Omitted, err error) {
	l := g.backends[i]
	var took time.Duration
	err = l.callWithBreaker(func() (err error) {
		took, omitted, err = g.streamResults(i, mh, inFlight, give)
		return err
	})
	if !isBackendFailure(err) {
		g.finished.Add(1)
	}
	g.meter.observe(l.Name, took, err)
	return omitted, err
}

// needsLongTimeout reports whether backend i, which is slow, gets the extended timeout instead of the adaptive one. It
// returns true in these cases:
//
//   - No backend has answered yet, so the whole pool may be slow.
//   - The pool is replicated, and at least two backends have not finished. One of them may be down, and the other may
//     be its only replica. A short pause of that replica must not make the answer inconclusive.
//   - The pool is replicated, but the others cannot replace this backend. That happens during a repair, and before the
//     first report of a new backend.
//   - A backend has just joined, so the pool may have become replicated since the last reports.
func (g *gathering) needsLongTimeout(i int) bool {
	if g.arrived.Load() == 0 {
		return true
	}
	if !g.router.IsReplicated() {
		return slices.ContainsFunc(g.backends, (*link).IsJoining)
	}
	unfinished := len(g.backends) - int(g.finished.Load())
	return unfinished > 1 || !g.router.CompleteWithout(tracker.SortedUnion(g.skipped, []string{g.backends[i].Name}), time.Now())
}

// timeoutForLargeAnswer implements watchOwner.
func (g *gathering) timeoutForLargeAnswer() time.Duration {
	return min(max(g.wait, largeAnswerTimeout), g.meter.timeout)
}

// extendedTimeout implements watchOwner.
func (g *gathering) extendedTimeout(i int, large bool) (time.Duration, bool) {
	if large { // the backend has responded, so it is busy and not down
		return g.meter.timeout, g.needsLongTimeout(i)
	}
	return min(initialTimeout, g.meter.timeout), g.needsLongTimeout(i)
}

// reportTimeout implements watchOwner. It ends the answer of backend i, because the backend may never return.
func (g *gathering) reportTimeout(i int) {
	if g.events != nil {
		g.sendEvent(event{backend: i, ended: true, err: errLate})
	}
}

// streamResults streams the results of backend i to the callback until the callback returns false. It returns the time
// that the backend took, what the backend omitted, and its error. These timeouts apply, excluding the time spent in the
// callback:
//
//   - g.wait for the first result;
//   - g.wait or one second, whichever is longer, for each later result;
//   - Config.Timeout for the complete answer.
func (g *gathering) streamResults(
	i int, mh multihash.Multihash, started lookup, give func(find.ProviderResult) bool,
) (took time.Duration, omitted selection.Omitted, err error) {
	defer recoverPanic(&err)
	l, began, first := g.backends[i], time.Now(), true
	if started != nil {
		began = began.Add(-started.Elapsed())
	}
	w := &watch{Context: g.ctx, owner: g, backend: i, asked: began, due: began.Add(min(g.wait, g.meter.timeout))}
	defer w.end()
	if l.client == nil {
		w.ensureTimer() // start the timer now, because the backend may never check its context
	}
	// onArrival is called when a result or the end of the answer arrives, and pauses the timeout. It returns
	// false if the backend had already timed out.
	onArrival := func(err error) bool {
		inTime := w.setDeadline(time.Time{})
		took += time.Since(began)
		if inTime && !isBackendFailure(err) {
			g.arrived.Add(1)
			if first && !w.large.Load() { // a large answer would distort the latency estimate
				g.meter.observeLatency(l, took)
			}
		}
		first = false
		return inTime
	}
	late, left := false, false
	yield := func(r find.ProviderResult) bool {
		late = !onArrival(nil)
		if late {
			return false
		}
		left = r.Provider != nil && r.Provider.ID != "" && !give(r)
		if left {
			return false
		}
		began = time.Now()
		w.setDeadline(began.Add(min(max(g.wait, initialTimeout), g.meter.timeout-took)))
		return true
	}
	if started != nil {
		omitted, err = started.Select(w, mh, g.query, yield)
	} else {
		omitted, err = l.source.Select(w, mh, g.query, yield)
	}
	switch {
	case left:
		return took, omitted, nil
	case late || !onArrival(err):
		return took, omitted, errLate
	}
	return took, omitted, err
}

// recordOutcome records the outcome of a backend's answer.
func (g *gathering) recordOutcome(i int, omitted selection.Omitted, err error) {
	g.omitted[i] = omitted
	if denied := deniedBy(err); denied != nil {
		g.denial.add(g.backends[i].Name, denied)
		err = nil
	}
	g.errs[i] = err
}

// isComplete reports whether the answer is complete. It is complete if the backends that responded have all the content
// of the backends that did not.
func (g *gathering) isComplete() bool {
	return g.sufficient || g.router.CompleteWithout(g.unresponsive(), time.Now())
}

// unresponsive returns the sorted names of the backends that may have the key, and did not answer.
func (g *gathering) unresponsive() []string {
	unresponsive := slices.Concat(g.skipped, g.unconfirmed)
	for i, err := range g.errs {
		if err != nil {
			unresponsive = append(unresponsive, g.backends[i].Name)
		}
	}
	slices.Sort(unresponsive)
	return slices.Compact(unresponsive)
}
