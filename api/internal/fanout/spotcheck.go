package fanout

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/multiformats/go-multihash"
	"golang.org/x/time/rate"

	"github.com/signpost-index/signpost/api/find"
)

// A Finder spot-checks its filters for false negatives. It samples the lookups that found nothing, at a rate of 1 in
// spotCheckOneIn, and queries backends that the filters had excluded. spotChecksPerSecond limits the number of such
// backend queries per second.
const (
	spotCheckOneIn      = 1000
	spotChecksPerSecond = 32
	maxSpotCheckResults = 1000 // maximum number of results read from one backend
)

// spotChecker runs the spot checks, within their sampling rate and rate limit.
type spotChecker struct {
	filters Filters // may be nil
	meter   *meter
	oneIn   uint32
	asked   *rate.Limiter // limits the number of backends queried
}

func newSpotChecker(filters Filters, m *meter) spotChecker {
	return spotChecker{filters, m, spotCheckOneIn, rate.NewLimiter(spotChecksPerSecond, spotChecksPerSecond)}
}

// sample tests the filters for false negatives. It does so only for a random sample of its calls. The test queries
// backends whose filters exclude mh, returns their results without duplicates, and notifies each filter that was wrong.
func (s *spotChecker) sample(ctx context.Context, links []*link, mh multihash.Multihash) (found []find.ProviderResult) {
	if s.filters == nil || rand.Uint32N(s.oneIn) > 0 {
		return nil
	}
	key := s.filters.Key(mh)
	var left []*link
	for _, n := range rand.Perm(len(links)) {
		if l := links[n]; len(left) < spotChecksPerSecond && l.filter != nil && l.filter.Lacks(key) {
			left = append(left, l)
		}
	}
	if !s.asked.AllowN(time.Now(), len(left)) {
		return nil
	}
	s.meter.metrics.doubted.Add(float64(len(left)))
	within := s.meter.adaptiveTimeout()
	answers, _ := scatter(ctx, s.meter, left, within, func(ctx context.Context, l *link) (results []find.ProviderResult, err error) {
		for r, err := range l.Finder.Find(ctx, mh) {
			if err != nil || len(results) == maxSpotCheckResults {
				return results, err
			}
			results = append(results, r)
		}
		return results, nil
	})
	seen := make(map[fingerprint]bool) // replicas return the same results
	for i, results := range answers {
		if wrong, ok := left[i].filter.(Doubted); ok && len(results) > 0 {
			wrong.Found(key)
		}
		for _, r := range results {
			if r.Provider == nil || r.Provider.ID == "" {
				continue
			}
			if fp := fingerprintOf(&r); !seen[fp] {
				seen[fp] = true
				found = append(found, r)
			}
		}
	}
	return found
}
