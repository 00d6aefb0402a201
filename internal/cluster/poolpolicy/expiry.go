package poolpolicy

import (
	"cmp"
	"iter"
	"maps"
	"slices"
	"strconv"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/content/segment"
)

const (
	// ExpiredPrefix starts the key of a publisher that a pool has forgotten. The value is a segment.Time in decimal: the
	// segments that were born until then are void. A member that has missed the vote, or has got an older disk, learns of it in this way.
	ExpiredPrefix = "expired "
	// maxExpired limits those entries. The oldest are dropped.
	maxExpired = 10_000
)

// AddExpiries records expiries among the values with ExpiredPrefix.
func AddExpiries(values map[string]string, expiries map[peer.ID]segment.Time) {
	for publisher, until := range expiries {
		key := ExpiredPrefix + publisher.String()
		values[key] = strconv.FormatInt(int64(max(until, parseExpiry(values[key]))), 10)
	}
	if len(values) <= maxExpired {
		return
	}
	oldestFirst := slices.SortedFunc(maps.Keys(values), func(a, b string) int {
		return cmp.Or(cmp.Compare(parseExpiry(values[a]), parseExpiry(values[b])), cmp.Compare(a, b))
	})
	for _, key := range oldestFirst[:len(values)-maxExpired] {
		delete(values, key)
	}
}

// parseExpiry returns 0, which voids nothing, for an invalid value. It rejects times that a clock could not follow without overflowing.
func parseExpiry(value string) segment.Time {
	until, err := strconv.ParseUint(value, 10, 60)
	if err != nil {
		return 0
	}
	return segment.Time(until)
}

// Expiries returns the publishers that the pool has forgotten, and the times until which their segments are void.
func (p *Policy) Expiries() iter.Seq2[peer.ID, segment.Time] { return maps.All(p.expired) }
