package holdings

import "time"

// In a replicated pool, frontends can answer "not found" while an indexer is down. They rely on that indexer's last
// coverage report, which is a few seconds old. The pool must therefore not report an advertisement as indexed until one
// of these conditions holds:
//
//  1. At least as many failure domains have the advertisement as the pool has replicas. Frontends answer "not found" only if fewer
//     domains than that are down, so at least one indexer that has the advertisement still responds.
//  2. The advertisement is old enough to be in the coverage report that frontends use. If the only domain that has the advertisement is
//     down, frontends then know that the responding indexers are missing content.
//
// An advertisement may also be a removal, which takes effect only when every indexer that lookups query has applied it. The
// pool therefore waits for each responding indexer that keeps the publisher, but only until frontends stop querying a lagging indexer.

// Confirmed reports whether a pool may report an advertisement as indexed. The arguments are:
//   - replicas: the number of replicas that the pool keeps.
//   - have: the number of failure domains that have the advertisement.
//   - age: the time since the first indexer indexed the advertisement.
//   - lagging: whether a responsive indexer that keeps the publisher has yet to process the advertisement.
func Confirmed(replicas, have int, age time.Duration, lagging bool) bool {
	if lagging {
		return age >= RelayedAfter
	}
	return have >= replicas || age >= ReportedAfter
}
