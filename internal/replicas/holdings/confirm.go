package holdings

import (
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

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

// MustProcess reports whether the pool must wait for an indexer to process an advertisement before it reports the advertisement as
// indexed. ranges and checkpointHeight describe the indexer. height is the advertisement's height, or 0 if that is unknown.
//
// The pool normally waits. However, if the indexer's checkpoint is already at least as high as the advertisement, there are two
// explanations:
//
//   - The indexer lacks the start of the chain, and took the publisher over after the advertisement. It then has no content that the
//     advertisement could remove, so the pool does not wait.
//   - The indexer has the start of the chain, so it must be on another branch. The pool waits for it to follow the fork.
func MustProcess(ranges []admin.Range, checkpointHeight, height uint64) bool {
	hasStart := len(ranges) > 0 && ranges[0].From == ""
	return height == 0 || checkpointHeight < height || hasStart
}

// Domain is a failure domain: a zone, or an indexer that has no zone. The loss of all of its indexers counts as one failure.
type Domain struct {
	zone    string
	indexer peer.ID
}

// DomainOf returns the failure domain of an indexer. The zone may be empty.
func DomainOf(indexer peer.ID, zone string) Domain {
	if zone != "" {
		return Domain{zone: zone}
	}
	return Domain{indexer: indexer}
}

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
