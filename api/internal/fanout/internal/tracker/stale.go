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
//  1. A replica is stale if it has still not read what another had read holdings.StaleAfter ago.
//  2. Lookups leave out a backend that has a stale replica, cannot write, or has returned with a lag, if the others have all of its
//     content. The last case keeps a planned restart from showing removed content at all.
//  3. If lookups need the backend, they drop each result of a stale replica whose content current replicas have stored; see
//     Replacement.
//
// The pool waits for longer than that before it reports a removal without a working indexer (see Awaits), so a replica that is merely
// slow returns removed content only if these rules do not apply to it. No other indexer knows of the removal of content that it has never
// stored, because stores forget a removal once their checkpoint has passed it.

// replicaKey identifies what one backend stores of one publisher.
type replicaKey struct {
	backend   string
	publisher peer.ID
}

// lag describes a replica that has read less of its chain than another.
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

// hasReadLess reports whether the replica of own may miss a removal that the other has applied. The number of advertisements does not
// always show that, because an indexer reads a chain backward, and can take it over at a checkpoint that it has not reached.
func hasReadLess(own, other *admin.CoveredPublisher) bool {
	missesOlderAds := own.Walking && !other.Walking && own.Height < other.Height && own.Mark != other.Mark
	return holdings.MayMissRemovals(own, other) || missesOlderAds || own.Following && !other.Following
}

// findLags returns the replicas that have read less of a chain than another. earlier is the result of the previous polling round.
// A replica on a branch that another has left has read less than all others, whatever their heights.
func findLags(all []Holdings, earlier map[replicaKey]lag, now time.Time) map[replicaKey]lag {
	passed := passedReplicas(all)
	leaders := make(map[peer.ID][]leader)
	for _, h := range all {
		for i := range h.Coverage.Publishers {
			if p := &h.Coverage.Publishers[i]; !passed[replicaKey{h.Backend, p.Publisher}] {
				leaders[p.Publisher] = append(leaders[p.Publisher], leader{p, h.silent})
			}
		}
	}
	lags := make(map[replicaKey]lag)
	for _, h := range all {
		for i := range h.Coverage.Publishers {
			own := &h.Coverage.Publishers[i]
			key := replicaKey{h.Backend, own.Publisher}
			isAhead := func(other *admin.CoveredPublisher) bool { return passed[key] || hasReadLess(own, other) }
			if l := earlier[key].next(leaders[own.Publisher], isAhead, h.lastAway, now); len(l.targets) > 0 {
				lags[key] = l
			}
		}
	}
	return lags
}

// next returns the lag after another polling round. An unresponsive leader sets no targets, but preserves those that exist, so that
// a missed poll does not restart the clock.
func (l lag) next(leaders []leader, isAhead func(*admin.CoveredPublisher) bool, lastAway, now time.Time) (next lag) {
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
		if n := len(next.targets); n == 0 || hasReadLess(next.targets[n-1].report, other.report) {
			next.targets = append(next.targets, target{new(*other.report), now}) // a copy, so that its shard can be freed
		}
		oldest := next.targets[0]
		next.stale, next.returned = oldest.isOverdue(now), oldest.seen.Before(lastAway.Add(holdings.ReturnedFor))
	}
	return next
}

// passedReplicas returns the replicas that are on a branch which another backend has left; see branch.Known.HasPassed.
func passedReplicas(all []Holdings) map[replicaKey]bool {
	var passed map[replicaKey]bool
	for _, witness := range all {
		if !witness.known.HasPassedAny() {
			continue
		}
		if passed == nil {
			passed = make(map[replicaKey]bool)
		}
		for _, h := range all {
			for i := range h.Coverage.Publishers {
				if p := &h.Coverage.Publishers[i]; witness.known.HasPassed(h.end(p)) {
					passed[replicaKey{h.Backend, p.Publisher}] = true
				}
			}
		}
	}
	return passed
}
