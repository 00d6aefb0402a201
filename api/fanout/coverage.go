package fanout

import (
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// This file decides whether an answer is complete although some backends did not respond. Its invariant is that content
// that the pool has reported as indexed is never answered with "not found".
//
// Each backend regularly reports which parts of which chains it stores (its holdings). The responding backends must
// have all the content in the last report of the unresponsive backend. That backend may have ingested more since its
// report, so one of these conditions must also be true:
//
//   - The backend is frozen, and has promised to stay frozen. It has no newer content.
//   - The backend is replicated (admin.Coverage.Replicas). The pool reports newer content as indexed only when enough
//     other indexers have it too (holdings.Confirmed). This is safe only while the number of recently failed domains
//     (holdings.Domain) is below the number of replicas, and responding backends continue to ingest the affected publishers.
//
// Replicas ingest independently, so at any moment one is slightly ahead of another. A replicated backend's report from
// the previous polling round is therefore compared with the current reports of the others. As a result, no lookup fails
// when a backend crashes during continuous ingest.
//
// A report describes only the process that sent it, because a backend can restart with an empty or older disk. Until a
// restarted backend has reported again, it replaces no other backend.

// coverage is an immutable view of which content each backend stores. It is safe for concurrent use.
type coverage struct {
	// moved is the set of backend addresses that are obsolete, because the same indexer has since responded at another
	// address. This happens in Kubernetes.
	moved map[string]bool
	// clones is the set of backends that run from copies of one disk. They have the same identity, but none has moved.
	clones map[string]bool
	// starting lists the addresses at which a restarting indexer is expected. They have no content of their own, so lookups
	// are complete without them until startingUntil.
	starting      []string
	startingUntil time.Time
	// formerAddresses lists the lost indexers that still have a report under their address. If a machine is reinstalled between two
	// polls, both names are unresponsive, but that is one failure.
	formerAddresses []formerAddress
	// versions maps a backend's name to the version of its roles and stored chain ranges.
	versions map[string]string
	// reports are the sharded reports from which the coverage was built, sorted by backend.
	reports []Holdings
	// shards describes the content of each shard of the publishers. An element is nil if the shard is empty.
	shards [shardCount]*contents
	// unwritable lists the backends that cannot apply changes, and silent those that did not answer the last poll.
	unwritable, silent []string
	// unreported lists the replicated backends that have failed recently, and whose reports have expired. They count as failed until they
	// report again, even if they answer a lookup, because their roles may have changed in the meantime.
	unreported []string
	// stale lists the backends that may return removed content, including the unwritable ones; see stale.go.
	stale []string
	// disturbed is when a backend was last away or left the pool.
	disturbed time.Time
	// reserves is the result of findReserves. It is nil if there are none, or if they are not computed yet.
	reserves atomic.Pointer[[]reserve]
	routes   atomic.Pointer[routes] // caches the result of currentRoutes
	// reporters lists the backends whose reports are recent.
	reporters []reporter
	// frozen and replicated hold, by backend name, the requirement for answering lookups without that backend. A
	// backend that is both frozen and replicated is in both maps, and meeting either requirement is enough.
	frozen, replicated map[string]requirement
	// verdicts caches the result of verdictOn for each set of unresponsive backends.
	verdicts sync.Map
}

// formerAddress has the two names of a lost indexer.
type formerAddress struct{ lost, backend string }

// reporter is a backend, and the ID of its process at the time of its report.
type reporter struct {
	link    *link
	process string
}

// restarted returns the names of the backends that have responded from another process since their report.
func (c *coverage) restarted() (names []string) {
	for _, r := range c.reporters {
		if r.link.process.ID() != r.process {
			names = append(names, r.link.Name)
		}
	}
	return names
}

// requirement is the condition for a lookup to be complete without one backend, apart from the condition that other backends
// have its content.
type requirement struct {
	until  time.Time // when the requirement expires; after that, it cannot be met
	domain holdings.Domain
	// replicas is the pool's number of replicas. Fewer domains than this may have failed recently. It is 0 if this
	// backend is exempt from that limit, because it is frozen or has been unreachable for a minute.
	replicas int
}

// verdict is the result of verdictOn, with one element for each unresponsive backend. The two fields report whether the
// responding backends meet that backend's requirement in coverage.frozen and in coverage.replicated.
type verdict []struct{ frozen, replicated bool }

// newCoverage builds a coverage from the backends' reports of what they store. The reports are evaluated as of the
// given time. It reuses the shards of the previous coverage that have not changed.
func newCoverage(all []Holdings, before *coverage, now time.Time) *coverage {
	c := &coverage{
		reports:  sortedReports(all),
		versions: make(map[string]string),
		frozen:   make(map[string]requirement), replicated: make(map[string]requirement),
	}
	c.disturbed = before.disturbed
	for i := range c.reports {
		h := &c.reports[i]
		h.expired = now.After(h.until())
		earlier := slices.IndexFunc(before.reports, func(r Holdings) bool { return r.Backend == h.Backend && r.process == h.process })
		h.hasReturned = !h.silent && len(before.reports) > 0 && (earlier < 0 || before.reports[earlier].silent)
		if h.silent || earlier < 0 {
			h.lastAway, c.disturbed = now, now
		} else {
			h.lastAway = before.reports[earlier].lastAway
		}
		c.addBackend(*h, now)
	}
	if len(c.reports) != len(before.reports) {
		c.disturbed = now
	}
	changed := changedShards(before.reports, c.reports)
	for n, shard := range before.shards {
		// Lags depend on the time, so a shard that has any is evaluated in every round.
		if changed[n] || shard != nil && len(shard.lags) > 0 {
			shard = newContents(c.reports, n, shard, now)
		}
		c.shards[n] = shard
	}
	c.stale = c.findStale()
	return c
}

// sortedReports returns a sharded copy of the reports, sorted by backend.
func sortedReports(all []Holdings) []Holdings {
	sorted := make([]Holdings, len(all))
	for i, h := range all {
		sorted[i] = h.sharded()
	}
	slices.SortStableFunc(sorted, func(a, b Holdings) int { return strings.Compare(a.Backend, b.Backend) })
	return sorted
}

// addBackend records the parts of a report that do not concern a particular publisher.
func (c *coverage) addBackend(h Holdings, now time.Time) {
	if n := h.Coverage.Replicas; n > 1 {
		if now.Sub(h.AsOf) > holdings.RelayedAfter {
			// Neither this frontend nor the assigner has reached the backend for a minute, so its failure is no
			// longer recent. Otherwise the pool would tolerate one failure fewer until an operator removes the
			// backend.
			n = 0
		}
		// The requirement expires so that it is not trusted indefinitely if the polling loop stalls, as it does in
		// a suspended process.
		c.replicated[h.Backend] = requirement{until: now.Add(ConfirmedFor), domain: h.domain(), replicas: n}
		if n > 0 && h.silent && h.expired {
			c.unreported = append(c.unreported, h.Backend)
		}
	}
	if h.silent {
		c.silent = append(c.silent, h.Backend)
	}
	if h.expired {
		return
	}
	if h.Coverage.Unwritable {
		c.unwritable = append(c.unwritable, h.Backend)
	}
	c.versions[h.Backend] = h.Coverage.Version
	if h.Coverage.Frozen {
		c.frozen[h.Backend] = requirement{until: h.until()}
	}
}

// completeWithout reports whether an answer is complete without the unresponsive backends. The list of names must be
// sorted.
func (c *coverage) completeWithout(unresponsive []string, now time.Time) bool {
	hasMoved := func(name string) bool { return c.moved[name] }
	unresponsive = slices.DeleteFunc(slices.Clone(unresponsive), hasMoved)
	if len(unresponsive) == 0 {
		return true
	}
	if len(c.unreported) > 0 {
		unresponsive = slices.DeleteFunc(sortedUnion(c.unreported, unresponsive), hasMoved)
	}
	if restarted := c.restarted(); len(restarted) > 0 {
		unresponsive = sortedUnion(restarted, unresponsive)
	}
	for _, former := range c.formerAddresses {
		if slices.Contains(unresponsive, former.backend) {
			unresponsive = slices.DeleteFunc(unresponsive, func(name string) bool { return name == former.lost })
		}
	}
	if !now.After(c.startingUntil) {
		unresponsive = slices.DeleteFunc(unresponsive, func(name string) bool { return slices.Contains(c.starting, name) })
	}
	for _, name := range unresponsive {
		if now.After(c.frozen[name].until) && now.After(c.replicated[name].until) {
			return false
		}
	}
	var failed []holdings.Domain // the domains in which a backend has failed recently
	replicas := math.MaxInt
	for i, met := range c.verdictOn(unresponsive) {
		frozen, replicated := c.frozen[unresponsive[i]], c.replicated[unresponsive[i]]
		switch {
		case met.frozen && !now.After(frozen.until):
		case met.replicated && !now.After(replicated.until):
			if replicated.replicas == 0 {
				continue
			}
			replicas = min(replicas, replicated.replicas)
			if !slices.Contains(failed, replicated.domain) {
				failed = append(failed, replicated.domain)
			}
		default:
			return false
		}
	}
	return len(failed) < replicas
}

// verdictOn checks, for each unresponsive backend, whether the responding backends have its content. The check
// visits every shard, so it runs once for each set of backends, and lookups share the result.
func (c *coverage) verdictOn(unresponsive []string) verdict {
	key := strings.Join(unresponsive, "\n")
	compute, known := c.verdicts.Load(key)
	if !known {
		names := slices.Clone(unresponsive)
		compute, _ = c.verdicts.LoadOrStore(key, sync.OnceValue(func() verdict {
			v := make(verdict, len(names))
			for i, name := range names {
				_, v[i].frozen = c.frozen[name]
				_, v[i].replicated = c.replicated[name]
			}
			for _, shard := range c.shards {
				if shard == nil {
					continue
				}
				for i, met := range shard.verdictOn(key, names) {
					v[i].frozen = v[i].frozen && met.frozen
					v[i].replicated = v[i].replicated && met.replicated
				}
			}
			return v
		}))
	}
	return compute.(func() verdict)()
}
