package ipnihttp

import (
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
	// minimum. The delay slows down requests to a failing publisher even further.
	failureDelay = 5 * time.Second
)

// peerState is the per-publisher state of a Client. All Publisher values with the same peer ID share it. It is safe for
// concurrent use.
type peerState struct {
	limiter *rate.Limiter       // limits the bytes read per second
	slots   *semaphore.Weighted // one slot per request in flight; its capacity is maxInFlight

	headTimeout, blockTimeout adaptiveTimeout

	mu       sync.Mutex // guards the two counters below
	withheld int        // number of slots that are kept acquired, to lower the limit below maxInFlight
	answers  int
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
func (s *peerState) releaseSlot(handled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case handled:
		s.answers++
		if s.answers%responsesPerSlot == 0 && s.withheld > 0 {
			s.withheld--
			s.slots.Release(1)
		}
		s.slots.Release(1)
	case s.withheld < maxInFlight-minInFlight:
		s.withheld++
	default:
		time.AfterFunc(failureDelay, func() { s.slots.Release(1) })
	}
}
