package fanout

import (
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/find"
)

// DefaultCacheFor is how long a frontend caches an answer by default. Clients may cache it for another minute, so a
// removal is visible to all of them after 65 s.
const DefaultCacheFor = 5 * time.Second

const (
	cachedAnswers    = 1 << 14
	maxCachedResults = 32 // answers with more results are not cached
)

// answerCache is a cache of recent lookup results. It stores only complete answers that have results, so that new
// content is found immediately. The Finder invalidates the cache by replacing it. Lookups that are still in flight then
// write to the old cache, which later lookups do not read.
type answerCache struct {
	keepFor time.Duration // 0 disables the cache
	kept    *lru.Cache[string, kept]
}

type kept struct {
	results []find.ProviderResult
	until   time.Time
}

func newAnswerCache(keepFor time.Duration) *answerCache {
	cache, _ := lru.New[string, kept](cachedAnswers) // fails only for sizes below 1
	return &answerCache{keepFor, cache}
}

// get returns the cached answer for mh, or nil if there is none or it has expired.
func (a *answerCache) get(mh multihash.Multihash) []find.ProviderResult {
	if k, ok := a.kept.Get(string(mh)); ok && time.Now().Before(k.until) {
		return k.results
	}
	return nil
}

// add caches a complete answer.
func (a *answerCache) add(mh multihash.Multihash, results []find.ProviderResult) {
	if a.keepFor > 0 {
		a.kept.Add(string(mh), kept{results, time.Now().Add(a.keepFor)})
	}
}
