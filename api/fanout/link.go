package fanout

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sony/gobreaker/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/direct"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/cluster/process"
	"github.com/signpost-index/signpost/internal/selection"
)

// link is a backend with its filter and health state. SetBackends preserves that state if the new list has a backend
// with the same name.
type link struct {
	Backend
	source selection.Source[find.ProviderResult, find.Batch] // Backend.Finder, adapted for lookups
	filter Filter                                            // nil if the backend has none
	// client is Backend.Finder as a *find.Client, or nil if the Finder has another type. A *find.Client is known to
	// return as soon as its context is done.
	client *find.Client
	// process identifies the backend's current process. It is nil if the Teller cannot tell.
	process *process.Server
	// reader reads the indexer in this process, which may be another backend; see isLocal. It is nil if there is none.
	reader *direct.Reader
	// presence says whether there is a server. lost identifies the indexer if that is absentLost.
	presence presence
	lost     lost.Indexer
	*state
}

// isLocal reports whether the backend currently runs in this process.
func (l *link) isLocal() bool { return l.reader.Reads(l.Name) }

// links is one set of backends. SetBackends replaces it as a whole.
type links struct {
	all   []*link
	plain []*link          // backends without a filter
	by    map[Filter]*link // backends with a filter, if the filters are a Looker

	// coverage describes the content of exactly this set of backends. If a lookup used the coverage of a newer or older
	// set, it would overlook a backend that has just joined or left.
	coverage atomic.Pointer[coverage]
}

// state tracks the recent health and latency of a backend.
type state struct {
	breaker      *gobreaker.TwoStepCircuitBreaker[struct{}]
	failure      atomic.Pointer[error]     // the last failure reported to the breaker
	returned     atomic.Bool               // see noteReturn
	lastResponse atomic.Pointer[time.Time] // time of the last response to any request
	lastPoll     atomic.Pointer[time.Time] // start of the last poll that it has answered
	lastSlow     atomic.Pointer[time.Time] // when a lookup last had to use its reserve instead
	mean         atomic.Int64              // moving average of the latency in nanoseconds; 0 if unknown
	joined       bool                      // the address appeared in DNS after startup; immutable
	addedAt      time.Time                 // when it joined a working pool, or zero; immutable
	foreign      atomic.Bool               // the server does not implement the find API
}

// upAfterResponse is how long a backend is considered up after a response.
const upAfterResponse = 10 * time.Second

func (l *link) noteAnswer() {
	now := time.Now()
	if last := l.lastResponse.Swap(&now); last != nil && now.Sub(*last) > isolatedAfter {
		l.noteReturn()
	}
}

// noteReturn records that the backend responds again after an outage or a restart. Its circuit breaker then rejects no request until
// one has failed. The backend may have content that the others lack, so lookups cannot wait for the breaker's next probe.
func (l *link) noteReturn() { l.returned.Store(true) }

// answersLookups probes whether the backend implements the find API. It returns true if the backend's Finder has no
// Identify method to probe with.
func (l *link) answersLookups(ctx context.Context) bool {
	server, ok := l.Finder.(interface{ Identify(context.Context) error })
	if !ok {
		return true
	}
	err := server.Identify(ctx)
	l.foreign.Store(errors.Is(err, find.ErrNoLookups))
	return err == nil
}

// unresponsiveLabel returns the name under which the backend is listed as unresponsive, with the reason if that is
// known.
func (l *link) unresponsiveLabel() string {
	if l.foreign.Load() {
		return l.Name + " (" + find.ErrNoLookups.Error() + ")"
	}
	return l.Name
}

func (l *link) isUp() bool { return l.heardWithin(upAfterResponse) }

func (l *link) heardWithin(d time.Duration) bool {
	at := l.lastResponse.Load()
	return at != nil && time.Since(*at) <= d
}

// timeoutGrace is a grace period after each response from a backend. A timeout within that period does not count
// as a failure for the backend's circuit breaker. Otherwise one client with slow queries could trip the breaker for all
// clients.
const timeoutGrace = 250 * time.Millisecond

// Each backend has a circuit breaker. After the breaker trips, the backend is not queried until breakerRetryDelay has
// passed. A single request then probes the backend. While the breaker is open, lookups report the backend as missing
// without waiting for a timeout.
const (
	tripAfter         = 5   // consecutive failures that trip the breaker
	tripShare         = 0.5 // fraction of failures within tripWindow that trips the breaker
	tripMinRequests   = 20  // minimum number of requests for tripShare to apply
	tripWindow        = 10 * time.Second
	breakerRetryDelay = time.Second
)

// errOpen is the error for a request that was skipped because the backend's circuit breaker is open.
var errOpen = errors.New("the indexer's circuit breaker is open after recent failures; the frontend retries once a second")

func newLink(b Backend, trips func(name string, from, to gobreaker.State, failure error)) *link {
	s := new(state)
	s.breaker = gobreaker.NewTwoStepCircuitBreaker[struct{}](gobreaker.Settings{
		Name: b.Name, MaxRequests: 1, Interval: tripWindow, BucketPeriod: time.Second, Timeout: breakerRetryDelay,
		ReadyToTrip: func(c gobreaker.Counts) bool {
			return c.ConsecutiveFailures >= tripAfter ||
				c.Requests >= tripMinRequests && float64(c.TotalFailures) >= tripShare*float64(c.Requests)
		},
		OnStateChange: func(name string, from, to gobreaker.State) { trips(name, from, to, *s.failure.Load()) },
		IsSuccessful:  func(err error) bool { return !isBackendFailure(err) },
		IsExcluded:    func(err error) bool { return errors.Is(err, context.Canceled) },
	})
	client, _ := b.Finder.(*find.Client)
	return &link{Backend: b, source: find.SourceOf(b.Finder), client: client, state: s}
}

// isBackendFailure reports whether err indicates a failure of the backend. A denied or rejected query is not a failure,
// because otherwise one client with bad queries could trip the circuit breaker for all clients. A partial answer from a
// backend that is itself a fan-out is not a failure either.
func isBackendFailure(err error) bool {
	if err == nil {
		return false
	}
	var partial *find.PartialError
	var status *api.StatusError
	switch {
	case deniedBy(err) != nil, errors.As(err, &partial):
		return false
	case errors.As(err, &status):
		return errors.Is(err, find.ErrUnavailable)
	}
	return true
}

// callWithBreaker calls the given function, which queries the backend, and reports the outcome to the circuit breaker.
// If the breaker is open, it returns errOpen without calling the function.
func (l *link) callWithBreaker(do func() error) error {
	if l.presence != present {
		return errAbsent
	}
	returned := l.returned.Load()
	done, err := l.breaker.Allow()
	if err != nil {
		if !returned {
			return errOpen
		}
		done = func(error) {}
	}
	err = do()
	if errors.Is(err, errLate) && l.heardWithin(timeoutGrace) {
		// The backend responds to other requests, so the query is slow, not the backend. Report a cancellation, which
		// the breaker ignores.
		done(context.Canceled)
		return err
	}
	if isBackendFailure(err) {
		l.failure.Store(&err)
		if returned { // the failure of a request from before the return is outdated
			l.returned.Store(false)
		}
	} else {
		l.noteAnswer()
	}
	done(err)
	return err
}

// callUnrecorded is like callWithBreaker, but does not report the outcome to the circuit breaker.
func (l *link) callUnrecorded(do func() error) error {
	if l.presence != present {
		return errAbsent
	}
	if l.breaker.State() == gobreaker.StateOpen && !l.returned.Load() {
		return errOpen
	}
	err := do()
	if !isBackendFailure(err) {
		l.noteAnswer()
	}
	return err
}
