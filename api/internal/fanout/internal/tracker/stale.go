package tracker

import (
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// An indexer that misses a removal keeps returning the content. Three rules end that within a minute:
//
//  1. A replica is stale if it has still not applied the entries that an owner had holdings.StaleAfter ago.
//  2. Lookups leave out a backend that has a stale replica, cannot write, or has returned with a lag, if the others have all of its
//     content. The last case keeps a planned restart from showing removed content at all.
//  3. If lookups need the backend, they drop the results of a stale replica if current replicas have its content, or if it may have
//     items that the owner had killed; see Distrusted. In the second case, its live content can be unavailable until it catches up.
//
// The pool waits for longer than that before it reports a removal without a working indexer (see Awaits), so a replica that is merely
// slow is already stale by the time of that report.

// replicaKey identifies what one backend stores of one publisher.
type replicaKey struct {
	backend   string
	publisher peer.ID
}

// lag describes a replica that has applied less of its log than an owner.
type lag struct {
	targets []target // the reports that it has yet to reach, oldest first
	// stale is true if the oldest target is overdue, and returned if it dates from the backend's last absence. Both are false while
	// only unresponsive backends are ahead, because no lookup could then get a better answer.
	stale, returned bool
}

// target is the report of a replica that was ahead, and the time at which the frontend first saw it.
type target struct {
	report *admin.CoveredPublisher
	seen   time.Time
}

func (t target) isOverdue(now time.Time) bool { return now.Sub(t.seen) >= holdings.StaleAfter }

// leader is the report of a replica that others must keep up with.
type leader struct {
	report *admin.CoveredPublisher
	silent bool
}

// findLags returns the replicas that have applied less of a log than an owner. earlier is the result of the previous polling round.
func findLags(all []Holdings, earlier map[replicaKey]lag, now time.Time) map[replicaKey]lag {
	leaders := make(map[peer.ID][]leader)
	for _, h := range all {
		for i := range h.Coverage.Publishers {
			p := &h.Coverage.Publishers[i]
			leaders[p.Publisher] = append(leaders[p.Publisher], leader{p, h.silent})
		}
	}
	lags := make(map[replicaKey]lag)
	for _, h := range all {
		for i := range h.Coverage.Publishers {
			own := &h.Coverage.Publishers[i]
			key := replicaKey{h.Backend, own.Publisher}
			if l := earlier[key].next(own, leaders[own.Publisher], h.lastAway, now); len(l.targets) > 0 {
				lags[key] = l
			}
		}
	}
	return lags
}

// next returns the lag after another polling round. An unresponsive leader sets no targets, but preserves those that exist, so that
// a missed poll does not restart the clock.
func (l lag) next(own *admin.CoveredPublisher, leaders []leader, lastAway, now time.Time) (next lag) {
	isAhead := func(other *admin.CoveredPublisher) bool { return holdings.MayMissRemovals(own, other) }
	if !slices.ContainsFunc(leaders, func(other leader) bool { return isAhead(other.report) }) {
		return lag{}
	}
	next.targets = slices.DeleteFunc(slices.Clone(l.targets), func(t target) bool { return !isAhead(t.report) })
	for len(next.targets) > 1 && next.targets[1].isOverdue(now) {
		next.targets = next.targets[1:]
	}
	for _, other := range leaders {
		if other.silent || !isAhead(other.report) {
			continue
		}
		if n := len(next.targets); n == 0 || holdings.MayMissRemovals(next.targets[n-1].report, other.report) {
			next.targets = append(next.targets, target{new(*other.report), now}) // a copy, so that its shard can be freed
		}
		oldest := next.targets[0]
		next.stale, next.returned = oldest.isOverdue(now), oldest.seen.Before(lastAway.Add(holdings.ReturnedFor))
	}
	return next
}
