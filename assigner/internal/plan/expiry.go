package plan

import (
	"cmp"
	"slices"

	"github.com/signpost-index/signpost/internal/cluster/roleops"
)

// forgetExpired returns the Release steps for the publishers that have expired in the whole pool, and marks those publishers as busy, so
// that the plan has no other steps for them.
//
// Each plan releases a publisher from only one indexer, and the indexers that vote roleops.ExpiryDue come last. The order matters because a
// publisher counts as expired only while some indexer votes Due (see hasExpired). If those indexers were released first, their votes
// would disappear, and later plans would not release the remaining indexers.
func (t *tally) forgetExpired() (steps []Step) {
	if t.v.Unread > 0 {
		return nil
	}
	for p, cs := range t.placements {
		if t.busy[p] || !hasExpired(cs) {
			continue
		}
		t.busy[p] = true
		next := slices.MinFunc(cs, func(a, b placement) int {
			return falseFirst(a.expiry == roleops.ExpiryDue, b.expiry == roleops.ExpiryDue)
		})
		if !next.on.refused[p] {
			steps = append(steps, Step{Kind: Release, Publisher: p, Indexer: next.on.ID, Why: ReasonExpired})
		}
	}
	slices.SortFunc(steps, func(a, b Step) int { return cmp.Compare(a.Publisher, b.Publisher) })
	return steps
}

// hasExpired reports whether all of a publisher's indexers respond and agree to forget the publisher, and at least one of them has itself
// observed that the publisher has been unresponsive for long enough (roleops.ExpiryDue).
func hasExpired(cs []placement) bool {
	isDue := func(c placement) bool { return c.expiry == roleops.ExpiryDue }
	objects := func(c placement) bool {
		return !c.on.Reachable || c.expiry != roleops.ExpiryDue && c.expiry != roleops.ExpiryEmpty
	}
	return slices.ContainsFunc(cs, isDue) && !slices.ContainsFunc(cs, objects)
}
