package tracker

import (
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// This file decides whether an answer is complete although some backends did not respond. Its invariant is that content
// that the pool has reported as indexed is never answered with "not found".
//
// Each backend regularly reports which segments of which logs it stores (its holdings). The responding backends must
// have all the content in the last report of the unresponsive backend. That backend may have ingested more since its
// report, so one of these conditions must also be true:
//
//   - The backend is frozen, and has promised to stay frozen. It has no newer content.
//   - The backend is replicated (admin.Coverage.Replicas). The pool reports newer content as indexed only when enough
//     other indexers have it too (holdings.Confirmed). This is safe only while the number of recently failed domains
//     (placement.Domain) is below the number of replicas, and responding backends continue to ingest the affected publishers.
//
// Replicas follow a reader, so at any moment one is slightly ahead of another. A replicated backend's report from
// the previous polling round is therefore compared with the current reports of the others. As a result, no lookup fails
// when a backend crashes during continuous ingest.
//
// A report describes only the process that sent it, because a backend can restart with an empty or older disk. Until a
// restarted backend has reported again, it replaces no other backend.

// Coverage is an immutable view of which content each backend stores. It is safe for concurrent use.
type Coverage struct {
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
	// versions maps a backend's name to the version of its roles.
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
	// distrusted lists their replicas whose results lookups drop.
	distrusted map[logKey]*Distrusted
	// unremoved has, by backend name, one of those replicas that may have killed items.
	unremoved map[string]*Distrusted
	// disturbed is when a backend was last away or left the pool, and resized when the number of backends last changed.
	disturbed, resized time.Time
	// reporters lists the backends whose reports are recent.
	reporters []reporter
	// frozen and replicated hold, by backend name, the requirement for answering lookups without that backend. A
	// backend that is both frozen and replicated is in both maps, and meeting either requirement is enough.
	frozen, replicated map[string]requirement
	// verdicts caches the result of covers for each question.
	verdicts sync.Map
}

// reporter is a backend, and the ID of its process at the time of its report.
type reporter struct {
	member  *Member
	process string
}

// restarted returns the names of the backends that have responded from another process since their report.
func (c *Coverage) restarted() (names []string) {
	for _, r := range c.reporters {
		if r.member.Process.ID() != r.process {
			names = append(names, r.member.Name)
		}
	}
	return names
}

// HasRestarts reports whether a backend has responded from another process since its report.
func (c *Coverage) HasRestarts() bool { return len(c.restarted()) > 0 }

// requirement is the condition for a lookup to be complete without one backend, apart from the condition that other backends
// have its content.
type requirement struct {
	until  time.Time // when the requirement expires; after that, it cannot be met
	domain placement.Domain
	// replicas is the pool's number of replicas. Fewer domains than this may have failed recently. It is 0 if this
	// backend is exempt from that limit, because it is frozen or has been unreachable for a minute.
	replicas int
}

// CompleteWithout reports whether an answer is complete without the unresponsive backends. The list of names must be
// sorted.
func (c *Coverage) CompleteWithout(unresponsive []string, now time.Time) bool {
	hasMoved := func(name string) bool { return c.moved[name] }
	unresponsive = slices.DeleteFunc(slices.Clone(unresponsive), hasMoved)
	if len(unresponsive) == 0 {
		return true
	}
	if len(c.unreported) > 0 {
		unresponsive = slices.DeleteFunc(SortedUnion(c.unreported, unresponsive), hasMoved)
	}
	if restarted := c.restarted(); len(restarted) > 0 {
		unresponsive = SortedUnion(restarted, unresponsive)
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
	return c.meetsRequirements(unresponsive, now)
}

// meetsRequirements reports whether a requirement is met for each unresponsive backend. Lookups can wait for it, so it compares only as
// much content as the answer depends on.
func (c *Coverage) meetsRequirements(unresponsive []string, now time.Time) bool {
	key := strings.Join(unresponsive, "\n")
	var failed []placement.Domain // the domains in which a backend has failed recently
	replicas := math.MaxInt
	for _, name := range unresponsive {
		replicated := c.replicated[name]
		staysFrozen := !now.After(c.frozen[name].until) && c.covers(question{key, name, holdings.ReportedContent}, unresponsive)
		if staysFrozen && replicated.until.IsZero() && c.isReleasing(unresponsive) {
			return false // in an unreplicated pool, the release may have left the frozen backend as the only replica
		}
		if replicated.replicas > 0 && (!staysFrozen || c.isReleasing(unresponsive)) {
			replicas = min(replicas, replicated.replicas)
			if !slices.Contains(failed, replicated.domain) {
				failed = append(failed, replicated.domain)
			}
		}
		if len(failed) >= replicas {
			return false
		}
		if !staysFrozen && (now.After(replicated.until) || !c.covers(question{key, name, holdings.ConfirmedContent}, unresponsive)) {
			return false
		}
	}
	return true
}

// isReleasing reports whether a responding backend may have deleted a replica that its report still lists. The pool then has only the
// wanted number of replicas, so even a frozen backend counts toward the limit on failures. The unresponsive backends are ignored, because
// they replace no others.
func (c *Coverage) isReleasing(unresponsive []string) bool {
	return slices.ContainsFunc(c.reports, func(h Holdings) bool {
		return h.Coverage.Releasing && !h.silent && !slices.Contains(unresponsive, h.Backend)
	})
}

// covers answers a question. That can visit every shard, so it happens only once, and lookups share the result.
func (c *Coverage) covers(q question, unresponsive []string) bool {
	compute, known := c.verdicts.Load(q)
	if !known {
		compute = c.addVerdict(q, slices.Clone(unresponsive))
	}
	return compute.(func() bool)()
}

// addVerdict returns the entry of c.verdicts for a question, and creates it if necessary.
func (c *Coverage) addVerdict(q question, unresponsive []string) any {
	compute, _ := c.verdicts.LoadOrStore(q, sync.OnceValue(func() bool {
		// Content is most likely to be missing where a replica lags.
		for _, lagging := range []bool{true, false} {
			for _, shard := range c.shards {
				if shard != nil && (len(shard.lags) > 0) == lagging && !shard.covers(q, unresponsive) {
					return false
				}
			}
		}
		return true
	}))
	return compute
}

// HasMoved reports whether a backend's address is obsolete, because the same indexer has since responded at another.
func (c *Coverage) HasMoved(backend string) bool { return c.moved[backend] }

// IsReplicated reports whether any backend belongs to a pool with several replicas.
func (c *Coverage) IsReplicated() bool { return len(c.replicated) > 0 }

// Differs reports whether the backends' roles, or the sets of stale backends and replicas, have changed since an earlier Coverage.
func (c *Coverage) Differs(before *Coverage) bool {
	sameReplicas := maps.EqualFunc(before.distrusted, c.distrusted, func(_, _ *Distrusted) bool { return true })
	return !maps.Equal(before.versions, c.versions) || !slices.Equal(before.stale, c.stale) || !sameReplicas
}

// CountSpare returns the number of backends whose failure alone would not make answers incomplete.
func (c *Coverage) CountSpare(now time.Time) (spare int) {
	for _, h := range c.reports {
		if c.CompleteWithout([]string{h.Backend}, now) {
			spare++
		}
	}
	return spare
}

// InZone returns the backends that have reported the given zone. It returns nil if zone is empty.
func (c *Coverage) InZone(zone string) (names []string) {
	for _, h := range c.reports {
		if zone != "" && h.Coverage.Zone == zone {
			names = append(names, h.Backend)
		}
	}
	return names
}
