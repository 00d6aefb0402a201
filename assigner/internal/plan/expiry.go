package plan

import (
	"cmp"
	"slices"
)

// Vote is an indexer's opinion on forgetting a publisher.
type Vote uint8

const (
	VoteKeep  Vote = iota
	VoteEmpty      // it has no content of the publisher, and cannot reach it
	VoteDue        // the publisher has been unresponsive for long enough
)

// forgetExpired returns the Release steps for the publishers that have expired in the whole pool, and marks those publishers as busy, so
// that the plan has no other steps for them.
//
// Each plan releases a publisher from only one indexer, and the indexers that report VoteDue come last. The order matters because a
// publisher counts as expired only while some indexer votes Due (see hasExpired). If those indexers were released first, their votes
// would disappear, and later plans would not release the remaining indexers.
func (t *tally) forgetExpired() (steps []Step) {
	if t.v.Unread > 0 {
		return nil
	}
	for p, cs := range t.keepers {
		if t.busy[p] || !hasExpired(cs) {
			continue
		}
		t.busy[p] = true
		next := slices.MinFunc(cs, func(a, b keeper) int {
			return falseFirst(a.Vote == VoteDue, b.Vote == VoteDue)
		})
		if !next.on.refused[p] {
			steps = append(steps, Step{Kind: Release, Publisher: p, Indexer: next.on.ID, Why: ReasonExpired})
		}
	}
	slices.SortFunc(steps, func(a, b Step) int { return cmp.Compare(a.Publisher, b.Publisher) })
	return steps
}

// hasExpired reports whether all of a publisher's indexers respond and agree to forget the publisher, and at least one of them has itself
// observed that the publisher has been unresponsive for long enough (VoteDue).
func hasExpired(cs []keeper) bool {
	isDue := func(c keeper) bool { return c.Vote == VoteDue }
	objects := func(c keeper) bool {
		return !c.on.Reachable || c.Vote == VoteKeep
	}
	return slices.ContainsFunc(cs, isDue) && !slices.ContainsFunc(cs, objects)
}
