package ipnihttp

import (
	"context"
	"fmt"
	"sync"
	"time"
)

const (
	// A request for entries is a straggler if it receives nothing for stragglerDelay plus stragglerFactor times the
	// duration of the publisher's slowest recent response.
	stragglerDelay  = time.Second
	stragglerFactor = 3
	// maxStragglers is below minInFlight, so that stragglers never occupy all of a publisher's slots.
	maxStragglers = minInFlight / 2
	// slowestDecay is roughly the number of responses after which a slow one is forgotten.
	slowestDecay = 64
)

var errStraggler = fmt.Errorf("%w: the publisher is slow to deliver these entries, and other slow requests are in progress", ErrTimeout)

// stragglers keeps entries that hang from delaying the entries that a publisher does serve.
//
// Failures lower the concurrency limit and raise the timeout, so a few hanging requests could block all others for
// minutes. Once a request has failed slowly, only maxStragglers stragglers at a time get the full timeout, and the others
// are canceled. If the publisher is merely slow, one of them succeeds, and requests of that duration are no longer
// stragglers. It is safe for concurrent use.
type stragglers struct {
	mu      sync.Mutex
	slowest time.Duration // decaying maximum of the durations of successful requests
	until   time.Time     // stragglers are limited until this time
	running int
}

// threshold returns the time after which a request is a straggler. The caller must hold mu.
func (s *stragglers) threshold() time.Duration { return stragglerDelay + stragglerFactor*s.slowest }

// record notes the duration and the result of a request.
func (s *stragglers) record(took time.Duration, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.slowest = max(took, s.slowest-s.slowest/slowestDecay)
	case took > s.threshold():
		s.until = time.Now().Add(timeoutMemory)
	}
}

// watch returns a watch for a new request, or nil if stragglers are not limited. The caller must close it.
func (s *stragglers) watch(cancel context.CancelCauseFunc) *stragglerWatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.until.IsZero() || time.Now().After(s.until) {
		return nil
	}
	w := &stragglerWatch{all: s, threshold: s.threshold()}
	w.timer = time.AfterFunc(w.threshold, func() {
		if !w.admit() {
			cancel(errStraggler)
		}
	})
	w.pause()
	return w
}

// stragglerWatch times the periods in which one request waits for the publisher. A nil watch does nothing.
type stragglerWatch struct {
	all              *stragglers
	threshold        time.Duration
	timer            *time.Timer
	admitted, closed bool // guarded by all.mu
}

// admit reports whether the request may continue as a straggler.
func (w *stragglerWatch) admit() bool {
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	if !w.admitted && !w.closed && w.all.running < maxStragglers {
		w.admitted = true
		w.all.running++
	}
	return w.admitted
}

func (w *stragglerWatch) start() {
	if w != nil {
		w.timer.Reset(w.threshold)
	}
}

func (w *stragglerWatch) pause() {
	if w != nil {
		w.timer.Stop()
	}
}

func (w *stragglerWatch) close() {
	if w == nil {
		return
	}
	w.pause()
	w.all.mu.Lock()
	defer w.all.mu.Unlock()
	w.closed = true
	if w.admitted {
		w.all.running--
	}
}
