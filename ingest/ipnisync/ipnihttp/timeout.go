package ipnihttp

import (
	"sync"
	"time"
)

// DefaultMaxTimeout is the default of [ClientConfig.MaxTimeout].
const DefaultMaxTimeout = 5 * time.Minute

const (
	// answerTimeout is the initial timeout for response headers. It is twice that of the reference
	// implementation, because some publishers generate entries on request.
	answerTimeout = 20 * time.Second
	// timeoutGrowth is the factor by which a timeout grows after it expired: 20 s, 1 min, 3 min.
	timeoutGrowth = 3
	// timeoutMemory is how long a raised timeout stays in effect after it was last needed. It is longer than the
	// longest backoff, so that the raised timeout still applies to the next attempt.
	timeoutMemory = 12 * time.Hour
)

// timeouts holds the time limits of one request.
type timeouts struct {
	answer time.Duration // until the response headers arrive
	stall  time.Duration // for each stallBytes of the body
	body   time.Duration // for the entire body
}

// adaptiveTimeout is the timeout for one kind of request to one publisher. It starts short, so that
// a dead publisher costs little, and grows each time a request exceeds it. It is safe for concurrent use.
type adaptiveTimeout struct {
	limit time.Duration

	mu     sync.Mutex
	raised time.Duration
	until  time.Time // when the raised timeout expires
}

// initial returns the timeouts for a publisher that has not been slow.
func (a *adaptiveTimeout) initial() timeouts {
	return timeouts{answer: min(answerTimeout, a.limit), stall: min(stallWindow, a.limit), body: maxBodyDuration}
}

// current returns the timeouts for the next request.
func (a *adaptiveTimeout) current() timeouts {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !time.Now().Before(a.until) {
		return a.initial()
	}
	return a.raisedTo(a.raised)
}

func (a *adaptiveTimeout) raisedTo(d time.Duration) timeouts {
	return timeouts{answer: d, stall: d, body: max(d, maxBodyDuration)}
}

// expired records that a request exceeded the given timeouts, and returns the timeouts for its retry. If several
// concurrent requests expire, the timeout is raised only once.
func (a *adaptiveTimeout) expired(used timeouts) timeouts {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if !now.Before(a.until) {
		a.raised = 0
	}
	a.raised = max(a.raised, min(timeoutGrowth*used.answer, a.limit))
	a.until = now.Add(timeoutMemory)
	return a.raisedTo(a.raised)
}

// succeeded records how long a successful request took. If the timeout has been raised and the request took at least
// stallWindow, the timeout stays raised for another timeoutMemory.
func (a *adaptiveTimeout) succeeded(took time.Duration) {
	if took < stallWindow {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	now := time.Now()
	if now.Before(a.until) {
		a.until = now.Add(timeoutMemory)
	}
}

// slowError wraps ErrTimeout or ErrStalled and adds the timeout of the next attempt.
type slowError struct {
	error
	used, next timeouts
}

func (e *slowError) Error() string {
	if e.RetryWaitsLonger() {
		return e.error.Error() + "; the next attempt waits up to " + e.next.answer.String()
	}
	return e.error.Error() + "; this is the longest wait that the fetch timeout allows"
}

func (e *slowError) Unwrap() error { return e.error }

// RetryWaitsLonger reports whether the next attempt has a longer timeout, so that it may succeed even
// if the publisher stays as slow as it is. Package ingest then retries without a long backoff.
func (e *slowError) RetryWaitsLonger() bool { return e.next != e.used }
