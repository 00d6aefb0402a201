package ingest

import (
	"fmt"
	"math"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/base/memo"
)

const (
	// allowancesKept limits the number of publishers whose usage is tracked. The least recently used are evicted.
	allowancesKept = 20_000
	// minQuotaPause is the minimum pause for a publisher that has exceeded its quota, so that it does not start a new
	// session for every ad.
	minQuotaPause = 10 * time.Second
)

// Allowance is the ingest quota of each publisher, as an hourly rate. Zero means no limit. A publisher may use a whole
// hour's worth in a burst, and the quota then refills continuously.
type Allowance struct {
	AdsAnHour   int64 // new ads per hour
	BytesAnHour int64 // bytes fetched per hour
}

// overAllowance is the error that ends a session when the publisher has exceeded its quota.
type overAllowance struct {
	error
	until time.Time
}

func (o *overAllowance) Unwrap() error { return o.error }

// allowances tracks the publishers' usage of their quotas. It is safe for concurrent use.
type allowances struct {
	limit       Allowance
	byPublisher *memo.Memo[peer.ID, allowance]
}

// allowance holds the rate limiters of one publisher.
type allowance struct{ ads, bytes *rate.Limiter }

func newAllowances(limit Allowance) *allowances {
	return &allowances{limit: limit, byPublisher: memo.New(allowancesKept, func(peer.ID) allowance {
		return allowance{ads: hourlyLimiter(limit.AdsAnHour, 1), bytes: hourlyLimiter(limit.BytesAnHour, schema.MaxBlockBytes)}
	})}
}

// charge charges ads and bytes to the publisher. It returns an *overAllowance if the publisher has to pause.
func (a *allowances) charge(publisher peer.ID, ads, bytes int64) error {
	if a.limit == (Allowance{}) {
		return nil
	}
	p := a.byPublisher.Of(publisher)
	now := time.Now()
	for _, u := range []struct {
		limiter  *rate.Limiter
		n, limit int64
		what     string
	}{{p.ads, ads, a.limit.AdsAnHour, "ads"}, {p.bytes, bytes, a.limit.BytesAnHour, "bytes"}} {
		if u.n == 0 {
			continue
		}
		r := u.limiter.ReserveN(now, int(min(u.n, int64(u.limiter.Burst()))))
		if d := r.DelayFrom(now); d > 0 {
			return newOverAllowance(u.limit, u.what, d)
		}
	}
	return nil
}

// checkAds returns an *overAllowance if the publisher's quota has no room for another ad. It charges nothing.
func (a *allowances) checkAds(publisher peer.ID) error {
	if a.limit.AdsAnHour <= 0 {
		return nil
	}
	missing := 1 - a.byPublisher.Of(publisher).ads.Tokens()
	if missing <= 0 {
		return nil
	}
	return newOverAllowance(a.limit.AdsAnHour, "ads", time.Duration(missing/float64(a.limit.AdsAnHour)*float64(time.Hour)))
}

func newOverAllowance(limit int64, unit string, pause time.Duration) error {
	until := time.Now().Add(max(pause, minQuotaPause))
	err := fmt.Errorf("%w of %d %s per hour; ingest resumes at %s", errOverBudget, limit, unit, until.UTC().Format(time.RFC3339))
	return &overAllowance{err, until}
}

// hourlyLimiter returns a limiter that allows n tokens per hour. If n is not positive, there is no limit. The burst
// size is one hour's worth of tokens, but at least minBurst, so that the largest single item can pass.
func hourlyLimiter(n, minBurst int64) *rate.Limiter {
	limit := rate.Limit(float64(n) / time.Hour.Seconds())
	if n <= 0 {
		limit = rate.Inf
	}
	return rate.NewLimiter(limit, int(min(max(n, minBurst), math.MaxInt)))
}
