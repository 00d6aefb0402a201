package fanout

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/sony/gobreaker/v2"

	"github.com/signpost-index/signpost/api/find"
	"github.com/signpost-index/signpost/api/internal/direct"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker"
	"github.com/signpost-index/signpost/internal/content/selection"
)

// link is a backend with its filter and health state. SetBackends preserves that state if the new list has a backend
// with the same name.
type link struct {
	tracker.Member
	Finder find.Finder
	source selection.Source[find.ProviderResult, find.Batch] // Backend.Finder, adapted for lookups
	filter Filter                                            // nil if the backend has none
	// client is Backend.Finder as a *find.Client, or nil if the Finder has another type. A *find.Client is known to
	// return as soon as its context is done.
	client *find.Client
	// reader reads the indexer in this process, which may be another backend; see isLocal. It is nil if there is none.
	reader *direct.Reader
	absent bool // there is no server; see Members
	// seconds returns the backend's series of finderMetrics.seconds. It is nil for another frontend, and if there is no server.
	seconds func() prometheus.Observer
	*state
}

// isLocal reports whether the backend currently runs in this process.
func (l *link) isLocal() bool { return l.reader.Reads(l.Name) }

// state tracks the recent health and latency of a backend.
type state struct {
	breaker  *gobreaker.TwoStepCircuitBreaker[struct{}]
	tripped  atomic.Bool               // the breaker is not closed; cheaper to read than its state
	failure  atomic.Pointer[failure]   // the last failure reported to the breaker
	lastSlow atomic.Pointer[time.Time] // when a lookup last had to use its reserve instead
	mean     atomic.Int64              // moving average of the latency in nanoseconds; 0 if unknown
}

type failure struct {
	err error
	at  time.Time
}

// addLatency adds a latency sample to the backend's exponential moving average, and returns the new average. Concurrent
// calls may lose a sample.
func (s *state) addLatency(d time.Duration) time.Duration {
	mean := s.mean.Load()
	if mean == 0 {
		mean = int64(d)
	}
	mean = max(mean+(int64(d)-mean)/16, 1)
	s.mean.Store(mean)
	return time.Duration(mean)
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

func newLink(b Backend, trips func(name string, from, to gobreaker.State, failure error)) *link {
	s := new(state)
	s.breaker = gobreaker.NewTwoStepCircuitBreaker[struct{}](gobreaker.Settings{
		Name: b.Name, MaxRequests: 1, Interval: tripWindow, BucketPeriod: time.Second, Timeout: breakerRetryDelay,
		ReadyToTrip: func(c gobreaker.Counts) bool {
			return c.ConsecutiveFailures >= tripAfter ||
				c.Requests >= tripMinRequests && float64(c.TotalFailures) >= tripShare*float64(c.Requests)
		},
		OnStateChange: func(name string, from, to gobreaker.State) {
			s.tripped.Store(to != gobreaker.StateClosed)
			trips(name, from, to, s.failure.Load().err)
		},
		IsSuccessful: func(err error) bool { return !isBackendFailure(err) },
		IsExcluded:   func(err error) bool { return errors.Is(err, context.Canceled) },
	})
	client, _ := b.Finder.(*find.Client)
	identifier, _ := b.Finder.(tracker.Identifier)
	member := tracker.Member{Name: b.Name, Teller: b.Teller, Identifier: identifier, Liveness: new(tracker.Liveness)}
	return &link{Member: member, Finder: b.Finder, source: find.SourceOf(b.Finder), client: client, state: s}
}

// callWithBreaker calls the given function, which queries the backend, and reports the outcome to the circuit breaker.
// If the breaker is open, it returns errOpen without calling the function.
//
// After a backend has returned from an outage or a restart, no request is rejected until one has failed. The backend may have content that
// the others lack, so lookups cannot wait for the breaker's next probe.
func (l *link) callWithBreaker(do func() error) error {
	if l.absent {
		return errAbsent
	}
	returned := l.HasReturned()
	done, err := l.breaker.Allow()
	if err != nil {
		if !returned {
			return errOpen
		}
		done = func(error) {}
	}
	err = do()
	if errors.Is(err, errLate) && l.HeardWithin(timeoutGrace) {
		// The backend responds to other requests, so the query is slow, not the backend. Report a cancellation, which
		// the breaker ignores.
		done(context.Canceled)
		return err
	}
	if isBackendFailure(err) {
		l.failure.Store(&failure{err, time.Now()})
		if returned { // the failure of a request from before the return is outdated
			l.NoteFailure()
		}
	} else {
		l.NoteAnswer()
	}
	done(err)
	return err
}

// noteSuccess records a successful request that has bypassed callWithBreaker. The breaker is expensive, and needs to hear of successes only
// while it has tripped or remembers a failure.
func (l *link) noteSuccess() {
	last := l.failure.Load()
	if l.tripped.Load() || last != nil && time.Since(last.at) < tripWindow {
		if done, err := l.breaker.Allow(); err == nil {
			done(nil)
		}
	}
	if !l.HeardWithin(time.Millisecond) {
		l.NoteAnswer()
	}
}

// awaitsProbe reports whether the backend responds again, but its breaker still needs a lookup to close.
func (l *link) awaitsProbe() bool {
	return l.tripped.Load() && l.HeardWithin(time.Since(l.failure.Load().at))
}

// rejection returns the error of a request that would not be sent now, and otherwise nil.
func (l *link) rejection() error {
	switch {
	case l.absent:
		return errAbsent
	case l.tripped.Load() && l.breaker.State() == gobreaker.StateOpen && !l.HasReturned():
		return errOpen
	}
	return nil
}

// callUnrecorded is like callWithBreaker, but does not report the outcome to the circuit breaker.
func (l *link) callUnrecorded(do func() error) error {
	if err := l.rejection(); err != nil {
		return err
	}
	err := do()
	if !isBackendFailure(err) {
		l.NoteAnswer()
	}
	return err
}

// missingOf returns the names of the backends that have an error in errs. For a backend that is itself a fan-out, it
// returns that backend's own missing backends, as "outer/inner".
func missingOf(backends []*link, errs []error) (names []string) {
	for i, err := range errs {
		if inner, ok := errors.AsType[*find.PartialError](err); ok && len(inner.Missing) > 0 {
			for _, name := range inner.Missing {
				names = append(names, backends[i].Name+"/"+name)
			}
		} else if err != nil {
			names = append(names, backends[i].Name)
		}
	}
	return names
}
