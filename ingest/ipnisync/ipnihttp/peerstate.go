package ipnihttp

import (
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
)

const (
	// readStep is the most that is read of a body at once, so that a publisher's bodies share its
	// rate evenly.
	readStep = 64 << 10
	// Requests to one publisher at a time, over all of its addresses; more wait. There are firstInFlight
	// places. Each request that the publisher could not serve takes one away, down to leastInFlight, and
	// answersForPlace answers bring one more. 128 hide 32 ms of round trip at 4,000 blocks a second.
	leastInFlight, firstInFlight, maxInFlight = 4, 32, 128
	answersForPlace                           = 16
	// troubleRest is how long a failed request keeps one of the last places.
	troubleRest = 5 * time.Second
)

// peerState is what a Client holds per publisher, shared by all Publisher
// objects of that peer ID. Safe for concurrent use.
type peerState struct {
	limiter *rate.Limiter       // of bytes read
	places  *semaphore.Weighted // of maxInFlight, less those taken away

	headTimeout, blockTimeout adaptiveTimeout

	mu      sync.Mutex // guards the next two
	away    int        // places taken away
	answers int
	// manyServed: the publisher says that it has BlocksPath. manyRefused: something before it
	// refuses that, or answers instead.
	manyServed, manyRefused atomic.Bool

	requests, retries, timeouts, stalls, bytes, inFlight atomic.Int64
}

// Stats is what a Client has seen of one publisher since it first asked it, or
// since it forgot it among thousands of others.
type Stats struct {
	// RTT is the time from the last request to the head of its answer, at the
	// address that served last. Zero while none has answered.
	RTT time.Duration
	// AnswerTimeout is how long the next request for a block waits for its response to begin.
	AnswerTimeout time.Duration
	Requests      int64 // HTTP requests, retries and discovery included
	Retries       int64 // rounds over the addresses that were repeated
	Timeouts      int64 // requests without an answer in time
	Stalls        int64 // bodies that came too slowly
	Bytes         int64 // of bodies, after decompression
	InFlight      int   // requests now
}

func newPeerState(rateBytes int64, maxTimeout time.Duration) *peerState {
	limit, burst := rate.Inf, int64(readStep)
	if rateBytes > 0 {
		limit, burst = rate.Limit(rateBytes), max(min(rateBytes, 1<<30), readStep) // a second's worth may come at once
	}
	s := &peerState{places: semaphore.NewWeighted(maxInFlight), away: maxInFlight - firstInFlight, limiter: rate.NewLimiter(limit, int(burst))}
	s.places.TryAcquire(int64(s.away))
	s.headTimeout.limit = maxTimeout
	s.blockTimeout.limit = maxTimeout
	return s
}

// leave ends a request. served says whether the publisher could serve it.
func (s *peerState) leave(served bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case served:
		if s.answers++; s.answers%answersForPlace == 0 && s.away > 0 {
			s.away--
			s.places.Release(1)
		}
		s.places.Release(1)
	case s.away < maxInFlight-leastInFlight:
		s.away++
	default:
		time.AfterFunc(troubleRest, func() { s.places.Release(1) })
	}
}
