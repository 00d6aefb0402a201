package holdings

import "time"

// In a replicated pool, frontends can answer "not found" while an indexer is down. They rely on that indexer's last
// coverage report, which is a few seconds old. The pool must therefore not report an advertisement as indexed until one
// of these conditions holds:
//
//  1. As many indexers have it as the pool has replicas. Frontends tolerate fewer failed indexers than that, so at
//     least one that has the advertisement still responds.
//  2. It is old enough to be in the report on which frontends rely. They then notice that the other indexers lack it.
const (
	// ReportedAfter is the age at which an advertisement is in the coverage report on which every frontend relies. It
	// allows for two polling rounds, the timeout of a round, the age of a cached report and a sync of the log.
	ReportedAfter = 15 * time.Second
	// RelayedAfter is the age at which the assigner has also relayed that report to frontends that cannot reach the
	// indexer. It bounds the wait for a replica that responds but does not catch up.
	RelayedAfter = time.Minute
)

// Confirmed reports whether a pool with this number of replicas may report an advertisement as indexed. have is the
// number of indexers that have it, and age the time since the first one indexed it. lagging is true if a responding
// indexer is still working on it.
func Confirmed(replicas, have int, age time.Duration, lagging bool) bool {
	switch {
	case have >= replicas:
		return true
	case lagging:
		return age >= RelayedAfter
	}
	return age >= ReportedAfter
}
