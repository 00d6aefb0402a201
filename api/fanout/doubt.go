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
// doubtOneIn, and queries backends that the filters had excluded. doubtsASecond limits the number of such backend
// queries per second.
const (
	doubtOneIn    = 1000
	doubtsASecond = 32
	doubtResults  = 1000 // maximum number of results read from one backend
)

// doubts holds the sampling rate and the rate limit of the spot checks.
type doubts struct {
	oneIn uint32
	asked *rate.Limiter // limits the number of backends queried
}

func newDoubts() doubts {
	return doubts{doubtOneIn, rate.NewLimiter(doubtsASecond, doubtsASecond)}
}

// doubt spot-checks the filters for a random sample of its calls (1 in f.doubts.oneIn). A spot check queries backends
// whose filters exclude mh, returns their results, and notifies each filter that was wrong.
func (f *Finder) doubt(ctx context.Context, mh multihash.Multihash) (found []find.ProviderResult) {
	if f.filters == nil || rand.Uint32N(f.doubts.oneIn) > 0 {
		return nil
	}
	key, links := f.filters.Key(mh), f.links.Load().all
	var left []*link
	for _, n := range rand.Perm(len(links)) {
		if l := links[n]; len(left) < doubtsASecond && l.filter != nil && l.filter.Lacks(key) {
			left = append(left, l)
		}
	}
	if !f.doubts.asked.AllowN(time.Now(), len(left)) {
		return nil
	}
	f.metrics.doubted.Add(float64(len(left)))
	answers, _ := scatter(ctx, f, left, f.wait(), func(ctx context.Context, l *link) (results []find.ProviderResult, err error) {
		for r, err := range l.Finder.Find(ctx, mh) {
			if err != nil || len(results) == doubtResults {
				return results, err
			}
			results = append(results, r)
		}
		return results, nil
	})
	for i, results := range answers {
		if wrong, ok := left[i].filter.(Doubted); ok && len(results) > 0 {
			wrong.Found(key)
		}
		found = append(found, results...)
	}
	return found
}
