package fanout

import (
	"cmp"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"
	"github.com/sony/gobreaker/v2"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// A backend is stale if it may return content that has been removed. Lookups treat it as if it had crashed, provided that the
// other backends have its content; otherwise see withhold.go. A backend is stale in these cases:
//
//   - It cannot write to its disk, or has not caught up since it could not.
//   - It has not read as much of a chain as another backend had read holdings.StaleAfter ago.
//   - Another backend has read further while this one was away, and it has not caught up since. The pool does not wait for
//     an unresponsive backend before it reports a removal. A backend also was away if it has restarted or is new.
//
// A backend reads a chain from the newest advertisement backward, so it can have read many and still miss an old removal. One that is
// stale or was away therefore stays stale while it reads, if another backend's checkpoint is higher. The same applies if it has
// taken the publisher over at a newer checkpoint, and has yet to read the advertisements before that.
//
// A backend on a branch that another has left has read less than that backend, whatever their heights. That cannot be shown if the
// other has never seen its newest advertisement. It is then stale only while it catches up after it was away.

type lagKey struct {
	backend   string
	publisher peer.ID
}

// lag is a number of advertisements that a backend must have read by some time, or else it is stale.
type lag struct {
	ads uint64
	due time.Time
	// away is when the backend was last away. It is zero if the backend has fallen behind while it was responding.
	away time.Time
	// mark and walked are the backend's progress in the last polling round in which another had read further.
	mark   string
	walked uint64
}

// outlastsLeader reports whether the lag still applies, although no report shows it any more. The backend that had read further may
// have lost its disk. One that was away is then still catching up, for as long as it has not moved.
func (l lag) outlastsLeader(own *admin.CoveredPublisher, now time.Time) bool {
	return l.isCatchingUp(now) && own.Mark == l.mark && holdings.Walked(own) == l.walked
}

// isCatchingUp reports whether the backend has been away so recently that it has not had the time to apply what it has missed.
func (l lag) isCatchingUp(now time.Time) bool { return now.Sub(l.away) < holdings.StaleAfter }

// findLags returns the replicas that have read less of a chain than others, and those of them that make their backend stale.
// earlier is the first result of the previous polling round.
func findLags(all []Holdings, earlier map[lagKey]lag, now time.Time) (lags map[lagKey]lag, behind map[lagKey]bool) {
	lags, behind = make(map[lagKey]lag), make(map[lagKey]bool)
	passed := passedReplicas(all)
	furthest := furthestWalks(all, passed)
	responding := slices.DeleteFunc(slices.Clone(all), Holdings.isSilent)
	furthestResponding := furthestWalks(responding, passed)
	furthestReturned := furthestWalks(slices.DeleteFunc(responding, func(h Holdings) bool { return !h.hasReturned }), passed)
	for _, h := range all {
		for i := range h.Coverage.Publishers {
			own := &h.Coverage.Publishers[i]
			key := lagKey{h.Backend, own.Publisher}
			current, known := earlier[key]
			other := furthestResponding[own.Publisher]
			if h.wasAway || current.isCatchingUp(now) {
				other = furthest[own.Publisher] // the backend that applied a removal in the meantime may have failed since
			}
			justAway := h.wasAway || !known && now.Sub(h.lastAway) < holdings.ReturnedFor
			wasStale := known && !now.Before(current.due)
			readsOlderAds := (justAway || wasStale) && (isWalkingBelow(own, all, passed) || isFollowing(own, all, passed))
			missedFork := now.Sub(h.lastAway) < holdings.StaleAfter && mayHaveMissedFork(own, all, passed)
			lagsDespiteHeight := readsOlderAds || missedFork
			if other == nil || !passed[key] && !holdings.MayMissRemovals(own, other) && !lagsDespiteHeight {
				if current.outlastsLeader(own, now) {
					if h.wasAway {
						current.away = now
					}
					lags[key], behind[key] = current, true
				}
				continue
			}
			ads := holdings.Walked(other)
			if passed[key] {
				ads = holdings.Walked(own) + 1
			}
			// A backend that returns may only have been cut off from this frontend, so its lead can be old.
			returned := furthestReturned[own.Publisher]
			// The other reports can be a few seconds old, so a later round may be the first to show what the backend has missed.
			if justAway {
				current = lag{ads: ads, due: now, away: now}
			} else if h.wasUnwritable || returned != nil && holdings.MayMissRemovals(own, returned) {
				current.ads, current.due = ads, now
			} else if !known || holdings.Walked(own) >= current.ads && !lagsDespiteHeight {
				current = lag{ads: ads, due: now.Add(holdings.StaleAfter)}
			}
			current.mark, current.walked = own.Mark, holdings.Walked(own)
			lags[key] = current
			if !now.Before(current.due) {
				behind[key] = true
			}
		}
	}
	return lags, behind
}

// isWalkingBelow reports whether a replica has yet to read a part of its chain, and another backend's checkpoint is higher. It ignores
// the passed replicas.
func isWalkingBelow(own *admin.CoveredPublisher, all []Holdings, passed map[lagKey]bool) bool {
	isHigher := func(p admin.CoveredPublisher) bool { return p.Height > own.Height && p.Mark != own.Mark }
	return own.Walking && anyReplica(own.Publisher, all, passed, isHigher)
}

// isFollowing reports whether a replica has yet to apply removals that are older than its checkpoint, and another backend has applied
// them. It ignores the passed replicas.
func isFollowing(own *admin.CoveredPublisher, all []Holdings, passed map[lagKey]bool) bool {
	hasRemovals := func(p admin.CoveredPublisher) bool { return !p.Following && p.Height >= own.Height }
	return own.Following && anyReplica(own.Publisher, all, passed, hasRemovals)
}

// mayHaveMissedFork reports whether another backend is at a different advertisement, and has left a branch that the replica does not
// know to be abandoned. It ignores the passed replicas. It also ignores those without an exact height, because their off-chain content
// may be an import.
func mayHaveMissedFork(own *admin.CoveredPublisher, all []Holdings, passed map[lagKey]bool) bool {
	isUnknown := func(part string) bool { return !slices.Contains(own.OffChainParts, part) }
	hasForked := func(p admin.CoveredPublisher) bool {
		isElsewhere := cmp.Or(p.Passed, p.Mark) != cmp.Or(own.Passed, own.Mark)
		return p.ExactHeight && isElsewhere && slices.ContainsFunc(p.OffChainParts, isUnknown)
	}
	return anyReplica(own.Publisher, all, passed, hasForked)
}

// anyReplica reports whether a replica of the publisher satisfies the predicate, and is not among the passed replicas.
func anyReplica(publisher peer.ID, all []Holdings, passed map[lagKey]bool, matches func(admin.CoveredPublisher) bool) bool {
	isMatch := func(p admin.CoveredPublisher) bool { return p.Publisher == publisher && matches(p) }
	return slices.ContainsFunc(all, func(h Holdings) bool {
		return !passed[lagKey{h.Backend, publisher}] && slices.ContainsFunc(h.Coverage.Publishers, isMatch)
	})
}

// findStale returns the names of the stale backends in sorted order.
func (c *coverage) findStale() (stale []string) {
	for _, h := range c.reports {
		if h.Coverage.Unwritable {
			stale = append(stale, h.Backend)
		}
	}
	for _, shard := range c.shards {
		if shard == nil {
			continue
		}
		for key := range shard.behind {
			stale = append(stale, key.backend)
		}
	}
	return sortedUnion(stale)
}

func (h Holdings) isSilent() bool { return h.silent }

// passedReplicas returns the replicas that are on a branch which another backend has left; see branch.Known.HasPassed.
func passedReplicas(all []Holdings) map[lagKey]bool {
	var passed map[lagKey]bool
	for _, witness := range all {
		if !witness.known.HasPassedAny() {
			continue
		}
		if passed == nil {
			passed = make(map[lagKey]bool)
		}
		for _, h := range all {
			for i := range h.Coverage.Publishers {
				if p := &h.Coverage.Publishers[i]; witness.known.HasPassed(h.end(p)) {
					passed[lagKey{h.Backend, p.Publisher}] = true
				}
			}
		}
	}
	return passed
}

// furthestWalks returns, for each publisher, the report of the backend that has read the most of its chain. It ignores the passed
// replicas.
func furthestWalks(all []Holdings, passed map[lagKey]bool) map[peer.ID]*admin.CoveredPublisher {
	furthest := make(map[peer.ID]*admin.CoveredPublisher)
	for _, h := range all {
		for i := range h.Coverage.Publishers {
			p := &h.Coverage.Publishers[i]
			if passed[lagKey{h.Backend, p.Publisher}] {
				continue
			}
			if best := furthest[p.Publisher]; best == nil || holdings.Walked(p) > holdings.Walked(best) {
				furthest[p.Publisher] = p
			}
		}
	}
	return furthest
}

// dispensableStale returns the names of as many stale backends as lookups can do without. A backend that is stale for one publisher
// can be the only current replica of another, so it is not left out if another stale backend is then queried without a replacement.
func (c *coverage) dispensableStale(all []*link, now time.Time) (dispensable []string) {
	if len(c.stale) == 0 {
		return nil
	}
	absent := slices.Clone(c.silent)
	for _, l := range all {
		if l.breaker.State() != gobreaker.StateClosed {
			absent = append(absent, l.Name)
		}
	}
	for _, name := range c.stale {
		trial := sortedUnion(absent, dispensable, []string{name})
		if len(trial) < len(all) && c.completeWithout(trial, now) && !c.isNeededAsReplacement(name, trial) {
			dispensable = append(dispensable, name)
		}
	}
	return dispensable
}

// needsStaleBackend reports whether the other backends do not have all the content of some stale backend that responds and can write.
func (c *coverage) needsStaleBackend(now time.Time) bool {
	return slices.ContainsFunc(c.stale, func(name string) bool {
		works := !slices.Contains(c.silent, name) && !slices.Contains(c.unwritable, name)
		return works && !c.completeWithout([]string{name}, now)
	})
}

// Awaits reports whether the pool must wait for a backend before it reports an advertisement as indexed. That is the case if
// lookups query the backend for the publisher's content, and its last report suggests that the advertisement may remove some of
// that content. A height of 0 means unknown. Signpost's own components use Awaits.
func (f *Finder) Awaits(backend string, publisher peer.ID, height uint64) bool {
	c := f.coverage.Load()
	shard := c.shards[shardOf(publisher)]
	return shard != nil && !slices.Contains(c.unwritable, backend) && slices.ContainsFunc(shard.supply[publisher], func(h holding) bool {
		return h.backend == backend && holdings.MustProcess(h.Ranges, h.Height, height)
	})
}
