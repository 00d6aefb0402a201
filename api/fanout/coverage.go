package fanout

import (
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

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
//     other indexers have it too (holdings.Confirmed). This is safe only while the number of recently failed backends
//     is below the number of replicas, and responding backends continue to ingest the affected publishers.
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
	// starting lists the addresses at which a restarting indexer is expected. They have no content of their own, so lookups
	// are complete without them until startingUntil.
	starting      []string
	startingUntil time.Time
	// versions maps a backend's name to the version of its roles and stored chain ranges.
	versions map[string]string
	// supply lists, for each publisher, the content that each backend stores. It includes only backends whose reports
	// are recent.
	supply map[peer.ID][]holding
	// unwritable lists the backends that cannot apply changes, and silent those that did not answer the last poll.
	unwritable, silent []string
	// stale lists the backends that may return removed content, including the unwritable ones; see stale.go.
	stale   []string
	skipped atomic.Pointer[skipList]
	// replacements lists, for each replica that is behind, the other backends that have its content. processes has each
	// replicated backend's process at the time of its report. See withhold.go.
	replacements map[lagKey][]string
	processes    map[string]string
	// incomplete lists the backends that have lost content, and therefore replace no other.
	incomplete []string
	// reporters lists the backends whose reports are in supply.
	reporters []reporter
	// frozen and replicated hold, by backend name, the requirement for answering lookups without that backend. A
	// backend that is both frozen and replicated is in both maps, and meeting either requirement is enough.
	frozen, replicated map[string]requirement
	// verdicts caches the result of verdictOn for each set of unresponsive backends.
	verdicts sync.Map
}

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

// requirement is the condition for a lookup to be complete without one backend. It lists that backend's content, all of
// which the other backends must have.
type requirement struct {
	content []holdings.Replica
	until   time.Time // when the requirement expires; after that, it cannot be met
	// replicas is the pool's number of replicas. Fewer backends than this may have failed recently. It is 0 if this
	// backend is exempt from that limit, because it is frozen or has been unreachable for a minute.
	replicas int
}

// verdict is the result of verdictOn, with one element for each unresponsive backend. The two fields report whether the
// responding backends meet that backend's requirement in coverage.frozen and in coverage.replicated.
type verdict []struct{ frozen, replicated bool }

// holding describes the part of one publisher's content that one backend stores.
type holding struct {
	backend string
	holdings.Replica
}

// content returns what the backend stores, with one element for each publisher.
func (h Holdings) content() []holdings.Replica {
	content := holdings.ReplicasOf(h.Coverage, h.known)
	for i := range content {
		content[i].Rough = h.Rough
	}
	return content
}

// newCoverage builds a coverage from the backends' reports of what they store. The reports are evaluated as of the
// given time.
func newCoverage(all []Holdings, now time.Time) *coverage {
	c := &coverage{
		versions: make(map[string]string), supply: make(map[peer.ID][]holding),
		frozen: make(map[string]requirement), replicated: make(map[string]requirement),
	}
	for _, h := range all {
		if n := h.Coverage.Replicas; n > 1 {
			if now.Sub(h.AsOf) > holdings.RelayedAfter {
				// Neither this frontend nor the assigner has reached the backend for a minute, so its failure is no
				// longer recent. Otherwise the pool would tolerate one failure fewer until an operator removes the
				// backend.
				n = 0
			}
			// The requirement expires so that it is not trusted indefinitely if the polling loop stalls, as it does in
			// a suspended process.
			c.replicated[h.Backend] = requirement{h.baseline().content(), now.Add(ConfirmedFor), n}
		}
		if h.silent {
			c.silent = append(c.silent, h.Backend)
		}
		if now.After(h.until()) {
			continue
		}
		if h.Coverage.Unwritable {
			c.unwritable = append(c.unwritable, h.Backend)
		}
		content := h.content()
		c.versions[h.Backend] = h.Coverage.Version
		if h.Coverage.Frozen {
			c.frozen[h.Backend] = requirement{content: content, until: h.until()}
		}
		if h.Coverage.Incomplete {
			c.incomplete = append(c.incomplete, h.Backend)
		}
		for _, p := range content {
			c.supply[p.Publisher] = append(c.supply[p.Publisher], holding{h.Backend, p})
		}
	}
	return c
}

// completeWithout reports whether an answer is complete without the unresponsive backends. The list of names must be
// sorted.
func (c *coverage) completeWithout(unresponsive []string, now time.Time) bool {
	unresponsive = slices.DeleteFunc(unresponsive, func(name string) bool { return c.moved[name] })
	if len(unresponsive) == 0 {
		return true
	}
	if restarted := c.restarted(); len(restarted) > 0 {
		unresponsive = append(restarted, unresponsive...)
		slices.Sort(unresponsive)
		unresponsive = slices.Compact(unresponsive)
	}
	if !now.After(c.startingUntil) {
		unresponsive = slices.DeleteFunc(unresponsive, func(name string) bool { return slices.Contains(c.starting, name) })
	}
	for _, name := range unresponsive {
		if now.After(c.frozen[name].until) && now.After(c.replicated[name].until) {
			return false
		}
	}
	var replicas []int // requirement.replicas of each backend that has failed recently
	for i, met := range c.verdictOn(unresponsive) {
		frozen, replicated := c.frozen[unresponsive[i]], c.replicated[unresponsive[i]]
		switch {
		case met.frozen && !now.After(frozen.until):
		case met.replicated && !now.After(replicated.until):
			if replicated.replicas > 0 {
				replicas = append(replicas, replicated.replicas)
			}
		default:
			return false
		}
	}
	return len(replicas) == 0 || len(replicas) < slices.Min(replicas)
}

// verdictOn checks, for each unresponsive backend, whether the responding backends have its content. The check is
// linear in the number of publishers, so it runs once for each set of backends, and lookups share the result.
func (c *coverage) verdictOn(unresponsive []string) verdict {
	key := strings.Join(unresponsive, "\n")
	compute, known := c.verdicts.Load(key)
	if !known {
		names := slices.Clone(unresponsive)
		compute, _ = c.verdicts.LoadOrStore(key, sync.OnceValue(func() verdict {
			v := make(verdict, len(names))
			for i, name := range names {
				v[i].frozen = c.isCovered(c.frozen, name, names, holdings.FinalContent)
				v[i].replicated = c.isCovered(c.replicated, name, names, holdings.ConfirmedContent)
			}
			return v
		}))
	}
	return compute.(func() verdict)()
}

// isCovered reports whether the responding backends have all the content of the named backend. The map lists the
// content of each backend. If the map has no entry for the name, isCovered returns false.
func (c *coverage) isCovered(requirements map[string]requirement, name string, unresponsive []string, scope holdings.Scope) bool {
	r, exists := requirements[name]
	var responding []holdings.Replica
	for _, needed := range r.content {
		responding = responding[:0]
		for _, h := range c.supply[needed.Publisher] {
			if !slices.Contains(unresponsive, h.backend) && !slices.Contains(c.incomplete, h.backend) {
				responding = append(responding, h.Replica)
			}
		}
		if !holdings.Compare(responding, needed, scope, 1).Enough() {
			return false
		}
	}
	return exists
}
