package holdings

import "time"

// In a replicated pool, frontends can answer "not found" while an indexer is down. They rely on that indexer's last
// coverage report, which is a few seconds old. The pool must therefore not report an advertisement as indexed until one
// of these conditions holds:
//
//  1. At least as many indexers have the advertisement as the pool has replicas. Frontends tolerate fewer failed
//     indexers than that, so at least one indexer that has the advertisement still responds.
//  2. The advertisement is old enough to be in the coverage report that frontends use. If the only indexer with it is
//     down, frontends then know that the responding indexers are missing content.
const (
	// ReportedAfter is a delay from the time when an advertisement is indexed. After this delay, every frontend has a
	// coverage report that includes the advertisement. The delay allows for two polling rounds, the timeout of a round,
	// the age of a cached report, and a sync of the log to disk.
	ReportedAfter = 15 * time.Second
	// RelayedAfter is like ReportedAfter, but longer. After this delay, the assigner has also relayed the indexer's
	// coverage report to frontends that cannot reach the indexer. This delay also limits how long the pool waits for a
	// replica that responds but does not catch up.
	RelayedAfter = time.Minute
)

// DiscoveryTime is the time that frontends need to discover a new member. Frontends poll the assigners every second, and
// read their pool file every 2 seconds. The remaining time is a margin for slow responses. Until then, neither assigners
// nor frontends report the member's content as indexed.
const DiscoveryTime = 4 * time.Second

// Confirmed reports whether a pool may report an advertisement as indexed. The arguments are:
//   - replicas: the number of replicas that the pool keeps.
//   - have: the number of indexers that have the advertisement.
//   - age: the time since the first indexer indexed the advertisement.
//   - lagging: whether a responsive indexer is still working on the advertisement.
func Confirmed(replicas, have int, age time.Duration, lagging bool) bool {
	switch {
	case have >= replicas:
		return true
	case lagging:
		return age >= RelayedAfter
	}
	return age >= ReportedAfter
}
