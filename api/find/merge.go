package find

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/multiformats/go-multiaddr"
)

// Merge converts results into a canonical list, sorted by provider ID, context ID and metadata. Results that agree in
// all three are combined into one, which has the union of their addresses (see [UnionAddrs]). A result is dropped as
// outdated if another one has the same provider and context ID and a higher Position in the same chain. Results without
// a Position are never outdated. A result combined from several chains loses its Position.
//
// The output does not depend on the order of the input or on duplicates. It is also the same if part of the input has
// already been passed through [Unite].
//
// Merge reorders the given slice and reuses its storage. It does not modify the providers that the results point to.
func Merge(results []ProviderResult) []ProviderResult {
	results = Unite(results)
	slices.SortStableFunc(results, func(a, b ProviderResult) int {
		return cmp.Or(
			cmp.Compare(a.Provider.ID, b.Provider.ID),
			bytes.Compare(a.ContextID, b.ContextID),
			bytes.Compare(a.Metadata, b.Metadata),
		)
	})
	merged := results[:0]
	for _, r := range results {
		if n := len(merged); n > 0 && sameIdentity(&merged[n-1], &r) {
			combine(&merged[n-1], &r)
			merged[n-1].Position = Position{}
			continue
		}
		merged = append(merged, r)
	}
	clear(results[len(merged):])
	return merged
}

// UnionAddrs returns the union of two address lists, without duplicates and sorted by bytes. If the lists are equal, it
// returns the first list unchanged. It modifies neither list. Combining several lists with UnionAddrs gives the same
// result in any order.
//
// This is an implementation detail of Signpost.
func UnionAddrs(a, b []multiaddr.Multiaddr) []multiaddr.Multiaddr {
	if slices.EqualFunc(a, b, multiaddr.Multiaddr.Equal) {
		return a
	}
	union := slices.Concat(a, b)
	slices.SortFunc(union, func(x, y multiaddr.Multiaddr) int { return x.Compare(y) })
	return slices.CompactFunc(union, multiaddr.Multiaddr.Equal)
}

// Unite is like [Merge], but keeps results from different chains separate, so that its output can be combined with
// further results. Several lists can be united in any order and grouping, with the same outcome.
//
// Unite drops outdated results, and returns one result for each combination of provider, context ID, metadata and
// chain. That result has the newest Position and the addresses of all results at that Position.
//
// Unite reorders the given slice and reuses its storage. It does not modify the providers that the results point to.
//
// This is an implementation detail of Signpost. Use [Merge].
func Unite(results []ProviderResult) []ProviderResult {
	slices.SortStableFunc(results, func(a, b ProviderResult) int {
		return cmp.Or(
			cmp.Compare(a.Provider.ID, b.Provider.ID),
			bytes.Compare(a.ContextID, b.ContextID),
			compareChains(a.Position, b.Position),
			cmp.Compare(b.Position.Height, a.Position.Height),
			bytes.Compare(a.Metadata, b.Metadata),
		)
	})
	united := results[:0]
	for _, r := range results {
		if n := len(united); n > 0 {
			last := &united[n-1]
			if last.Provider.ID == r.Provider.ID && bytes.Equal(last.ContextID, r.ContextID) &&
				compareChains(last.Position, r.Position) == 0 {
				if last.Position.Height > r.Position.Height {
					continue // r is outdated
				}
				if bytes.Equal(last.Metadata, r.Metadata) {
					combine(last, &r)
					continue
				}
			}
		}
		united = append(united, r)
	}
	clear(results[len(united):])
	return united
}

// combine merges the second result into r. It adds the second result's addresses, and r stays unreachable only if both
// results are unreachable. The provider of r is copied instead of modified.
func combine(r, other *ProviderResult) {
	r.Unreachable = r.Unreachable && other.Unreachable
	if r.Provider == other.Provider || slices.EqualFunc(r.Provider.Addrs, other.Provider.Addrs, multiaddr.Multiaddr.Equal) {
		return
	}
	info := *r.Provider
	info.Addrs = UnionAddrs(r.Provider.Addrs, other.Provider.Addrs)
	r.Provider = &info
}
