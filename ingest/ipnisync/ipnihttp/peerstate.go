package ipnihttp

import (
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"
	"golang.org/x/time/rate"
)

const (
	// readStep is the maximum size of one read from a body. Small reads let concurrent responses from a publisher share
	// its rate limit evenly.
	readStep = 64 << 10
	// The number of concurrent requests to one publisher, across all its addresses, has an adaptive limit:
	//   - The limit starts at firstInFlight.
	//   - Each request that the publisher fails to serve lowers it by one, down to minInFlight.
	//   - Every responsesPerSlot responses raise it by one, up to maxInFlight.
	//
	// The maximum of 128 sustains 4,000 blocks per second at a round-trip time of 32 ms.
	minInFlight, firstInFlight, maxInFlight = 4, 32, 128
	responsesPerSlot                        = 16
	// failureDelay is how long a failed request still counts against the concurrency limit, once that limit is at its
	// minimum. The delay slows down requests to a failing publisher even further. It does not apply if the publisher has
	// served a block within that time, because the failure is then specific to the requested block.
	failureDelay = 5 * time.Second
)

// peerState is the per-publisher state of a Client. All Publisher values with the same peer ID share it. It is safe for
// concurrent use.
type peerState struct {
	limiter *rate.Limiter       // limits the bytes read per second
	slots   *semaphore.Weighted // one slot per request in flight; its capacity is maxInFlight

	headTimeout, blockTimeout adaptiveTimeout
	stragglers                stragglers
	// spareTaken guards one more slot, which only requests for advertisements use. A walk along the chain is sequential, so
	// it would barely advance if each step had to queue behind requests for entries.
	spareTaken atomic.Bool

	mu       sync.Mutex // guards the three fields below
	withheld int        // number of slots that are kept acquired, to lower the limit below maxInFlight
	answers  int
	servedAt time.Time // when a request last succeeded
	// manyServed is set when the publisher signals that it supports BlocksPath. manyRefused is set when a batch request
	// is rejected or gets an invalid response, for example from a proxy in front of the publisher.
	manyServed, manyRefused atomic.Bool
	// down is set when all retries of a request for the head have failed without a response. Any response clears it.
	down atomic.Bool

	requests, retries, timeouts, stalls, bytes, inFlight atomic.Int64
}

// Stats holds a Client's statistics for one publisher. They are reset if the Client evicts the publisher's state, which
// happens only when it tracks thousands of publishers.
type Stats struct {
	// RTT is the time from sending the last request to receiving its response headers, at the address that worked most
	// recently. It is zero if there has been no response.
	RTT time.Duration
	// AnswerTimeout is how long the next block request waits for response headers.
	AnswerTimeout time.Duration
	Requests      int64 // HTTP requests, including retries and discovery
	Retries       int64 // how often a fetch tried the publisher's addresses again
	Timeouts      int64 // requests whose response headers did not arrive in time
	Stalls        int64 // responses whose body arrived too slowly
	Bytes         int64 // body bytes received, after decompression
	InFlight      int   // requests in progress
}

func newPeerState(rateBytes int64, maxTimeout time.Duration) *peerState {
	limit, burst := rate.Inf, int64(readStep)
	if rateBytes > 0 {
		limit, burst = rate.Limit(rateBytes), max(min(rateBytes, 1<<30), readStep) // allow a burst of one second
	}
	s := &peerState{slots: semaphore.NewWeighted(maxInFlight), withheld: maxInFlight - firstInFlight,
		limiter: rate.NewLimiter(limit, int(burst))}
	s.slots.TryAcquire(int64(s.withheld))
	s.headTimeout.limit = maxTimeout
	s.blockTimeout.limit = maxTimeout
	return s
}

// releaseSlot releases the slot of a finished request. It also adjusts the concurrency limit, depending on whether the
// publisher was able to handle the request.
func (s *peerState) releaseSlot(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.servedAt = time.Now()
	}
	switch {
	case isHandled(err):
		s.answers++
		if s.answers%responsesPerSlot == 0 && s.withheld > 0 {
			s.withheld--
			s.slots.Release(1)
		}
		s.slots.Release(1)
	case s.withheld < maxInFlight-minInFlight:
		s.withheld++
	case !s.delaysSlot(err):
		s.slots.Release(1)
	default:
		time.AfterFunc(failureDelay, func() { s.slots.Release(1) })
	}
}

// releaseSpare releases the spare slot after a request; see peerState.spareTaken.
func (s *peerState) releaseSpare(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.servedAt = time.Now()
	}
	if isHandled(err) || !s.delaysSlot(err) {
		s.spareTaken.Store(false)
		return
	}
	time.AfterFunc(failureDelay, func() { s.spareTaken.Store(false) })
}

// delaysSlot reports whether failureDelay applies to a failed request. The caller must hold mu.
func (s *peerState) delaysSlot(err error) bool {
	return hasStatus(err, http.StatusTooManyRequests) || time.Since(s.servedAt) >= failureDelay && !errors.Is(err, errStraggler)
}

// isHandled reports whether the result of a request shows that the publisher had the capacity for it.
func isHandled(err error) bool {
	return err == nil || gotResponse(err) && !hasStatus(err, http.StatusTooManyRequests, http.StatusServiceUnavailable)
}
