package fanout

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/sony/gobreaker/v2"

	"github.com/signpost-index/signpost/api"
	"github.com/signpost-index/signpost/api/find"
)

// link is a backend. Its state outlives a change of the pool that leaves its name in.
type link struct {
	Backend
	filter Filter // nil: there is none
	// client is Finder if that is a *find.Client, which is known to return as soon as its context ends. Otherwise it is nil.
	client *find.Client
	*state
}

// links are the backends.
type links struct {
	all   []*link
	plain []*link          // without a filter
	by    map[Filter]*link // the others, if the filters are a Looker

	// coverage is that of exactly these backends. A lookup that used the coverage of a newer or older set would
	// miss a backend that has just joined or left.
	coverage atomic.Pointer[coverage]
}

// state is how a backend has been lately.
type state struct {
	breaker *gobreaker.TwoStepCircuitBreaker[struct{}]
	failure atomic.Pointer[error]     // the last one that the breaker was told of
	heard   atomic.Pointer[time.Time] // when it last answered anything
	mean    atomic.Int64              // nanoseconds that an answer takes; 0: not known
	joined  bool                      // DNS has named it after the start; never changed
	foreign atomic.Bool               // what runs there answers no lookups
}

// heardFor is how long an answer shows that a backend is up.
const heardFor = 10 * time.Second

func (l *link) noteAnswer() {
	now := time.Now()
	l.heard.Store(&now)
}

// answersLookups asks whether the backend is a lookup API at all, if it can tell.
func (l *link) answersLookups(ctx context.Context) bool {
	server, ok := l.Finder.(interface{ Identify(context.Context) error })
	if !ok {
		return true
	}
	err := server.Identify(ctx)
	l.foreign.Store(errors.Is(err, find.ErrNoLookups))
	return err == nil
}

// silentAs is how a backend that does not answer is named.
func (l *link) silentAs() string {
	if l.foreign.Load() {
		return l.Name + " (" + find.ErrNoLookups.Error() + ")"
	}
	return l.Name
}

func (l *link) isUp() bool { return l.heardWithin(heardFor) }

func (l *link) heardWithin(d time.Duration) bool {
	at := l.heard.Load()
	return at != nil && time.Since(*at) <= d
}

// lately is for how long after an answer a time-out does not count against the backend. Else a
// client with slow questions could keep the backend from all other clients.
const lately = 250 * time.Millisecond

// A backend that fails is not asked for a while; then one question tries it.
// Meanwhile answers lack it at once instead of after a time-out.
const (
	tripAfter   = 5   // failures in a row
	tripShare   = 0.5 // of what was asked in tripLately, if that was
	tripLeast   = 20  // so much at least
	tripLately  = 10 * time.Second
	retryFailed = time.Second
)

// errOpen is why a backend was not asked.
var errOpen = errors.New("it failed lately, and is tried once a second")

func newLink(b Backend, trips func(name string, from, to gobreaker.State, failure error)) *link {
	s := new(state)
	s.breaker = gobreaker.NewTwoStepCircuitBreaker[struct{}](gobreaker.Settings{
		Name: b.Name, MaxRequests: 1, Interval: tripLately, BucketPeriod: time.Second, Timeout: retryFailed,
		ReadyToTrip: func(c gobreaker.Counts) bool {
			return c.ConsecutiveFailures >= tripAfter ||
				c.Requests >= tripLeast && float64(c.TotalFailures) >= tripShare*float64(c.Requests)
		},
		OnStateChange: func(name string, from, to gobreaker.State) { trips(name, from, to, *s.failure.Load()) },
		IsSuccessful:  func(err error) bool { return !failed(err) },
		IsExcluded:    func(err error) bool { return errors.Is(err, context.Canceled) },
	})
	client, _ := b.Finder.(*find.Client)
	return &link{Backend: b, client: client, state: s}
}

// failed tells whether an error is the backend's fault. A backend has answered if it denies or
// refuses the question: else a client with bad questions could keep it from all other clients.
// So has a backend that is a fan-out itself and lacks answers of its own backends.
func failed(err error) bool {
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

// ask calls do, which asks the backend, unless the breaker is open. It tells the breaker the outcome.
func (l *link) ask(do func() error) error {
	done, err := l.breaker.Allow()
	if err != nil {
		return errOpen
	}
	err = do()
	if errors.Is(err, errLate) && l.heardWithin(lately) {
		// It answers others: what takes long is what was asked.
		done(context.Canceled)
		return err
	}
	if failed(err) {
		l.failure.Store(&err)
	} else {
		l.noteAnswer()
	}
	done(err)
	return err
}

// askPlainly is ask without telling the breaker.
func (l *link) askPlainly(do func() error) error {
	if l.breaker.State() == gobreaker.StateOpen {
		return errOpen
	}
	err := do()
	if !failed(err) {
		l.noteAnswer()
	}
	return err
}

// An answer waits for a backend for many times the median time of all backends. So one slow
// backend delays no answer, and a pool that is slow as a whole has the time that it needs.
const (
	patience      = 32
	leastPatience = 200 * time.Millisecond
	firstPatience = time.Second // nothing is known yet
)

// pace is about the median of the mean times that backends take for an answer, in nanoseconds; 0:
// not known.
type pace struct{ atomic.Int64 }

// took takes the mean time of the backend that has answered last. The pace falls faster than it rises:
// if half of the answers are slow, it is that of the others.
func (p *pace) took(mean time.Duration) {
	switch median := p.Load(); {
	case median == 0:
		p.CompareAndSwap(0, int64(mean))
	case int64(mean) > median:
		p.CompareAndSwap(median, min(2*median, int64(mean)))
	default:
		p.CompareAndSwap(median, max(median/4, int64(mean)))
	}
}

// took returns the backend's fading mean with another answer. Of answers at the same moment it may miss one.
func (s *state) took(d time.Duration) time.Duration {
	mean := s.mean.Load()
	if mean == 0 {
		mean = int64(d)
	}
	mean = max(mean+(int64(d)-mean)/16, 1)
	s.mean.Store(mean)
	return time.Duration(mean)
}

// wait is how long to wait for each backend.
func (f *Finder) wait() time.Duration {
	median := time.Duration(f.pace.Load())
	if median == 0 {
		return min(firstPatience, f.timeout)
	}
	return min(max(patience*median, leastPatience), f.timeout)
}
