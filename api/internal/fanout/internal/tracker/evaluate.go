package tracker

import (
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// Reports is a set of reports that is ready for evaluation. It is immutable. The zero value is empty.
type Reports struct{ sorted []Holdings }

// NewReports returns a copy of the given reports.
func NewReports(all []Holdings) Reports { return Reports{sortedReports(all)} }

// Evaluate computes which content the given members store. It ignores reports about others. It also marks the members that have returned
// (see Member.HasReturned). before is the previous result, or an empty Coverage.
func (r Reports) Evaluate(members []*Member, before *Coverage, now time.Time) *Coverage {
	all := r.about(members)
	newest := make(map[peer.ID]time.Time)
	for _, h := range all {
		if id := h.Coverage.ID; id != "" && h.AsOf.After(newest[id]) {
			newest[id] = h.AsOf
		}
	}
	moved, clones := make(map[string]bool), findClones(all, before.clones)
	all = slices.DeleteFunc(all, func(h Holdings) bool {
		moved[h.Backend] = !clones[h.Backend] && newest[h.Coverage.ID].Sub(h.AsOf) >= holdings.PollEvery
		return moved[h.Backend]
	})
	for _, m := range members {
		if _, reported := moved[m.Name]; !reported && m.Lost != nil && hasSilentAddress(*m.Lost, all) {
			moved[m.Name] = true
		}
	}
	c := newCoverage(all, before, now)
	c.moved, c.clones = moved, clones
	c.formerAddresses = formerAddresses(members, all)
	c.starting, c.startingUntil = startingAddresses(members, r.sorted, moved, now)
	for _, h := range c.reports {
		m := members[slices.IndexFunc(members, func(m *Member) bool { return m.Name == h.Backend })]
		if _, supplies := c.versions[h.Backend]; supplies {
			c.reporters = append(c.reporters, reporter{m, h.process})
		}
		if h.hasReturned {
			m.noteReturn()
		}
	}
	return c
}

// about returns the reports that describe the given members, under the members' names.
func (r Reports) about(members []*Member) []Holdings {
	var all []Holdings
	for _, h := range r.sorted {
		// The name of a lost indexer is in lower case if the frontend knows only its URL.
		isItsMember := func(m *Member) bool {
			return m.Name == h.Backend || m.Lost != nil && strings.EqualFold(m.Name, h.Backend)
		}
		i := slices.IndexFunc(members, isItsMember)
		if i < 0 && h.silent && !slices.ContainsFunc(r.sorted, func(other Holdings) bool { return other.Backend == h.lostName() }) {
			h.Backend = h.lostName()
			i = slices.IndexFunc(members, isItsMember)
		}
		if i < 0 {
			continue
		}
		h.Backend = members[i].Name
		heard := members[i].lastResponse.Load()
		outdated := func(report Holdings) bool { return heard != nil && heard.Sub(report.AsOf) > ConfirmedFor }
		if outdated(h.baseline()) {
			h.previous = nil
		}
		if outdated(h) {
			// The backend has answered lookups long after the report h, so it may have ingested content that h does not
			// list. Other backends might not have that content, so do not let replicas replace this backend.
			h.Coverage.Replicas = 0
		}
		all = append(all, h)
	}
	return all
}

// newCoverage builds a coverage from the backends' reports of what they store. The reports are evaluated as of the
// given time. It reuses the shards of the previous coverage that have not changed.
func newCoverage(all []Holdings, before *Coverage, now time.Time) *Coverage {
	c := &Coverage{
		reports:  sortedReports(all),
		versions: make(map[string]string),
		frozen:   make(map[string]requirement), replicated: make(map[string]requirement),
	}
	c.disturbed, c.resized = before.disturbed, before.resized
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
		c.disturbed, c.resized = now, now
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
	c.collectDistrusted()
	return c
}

// addBackend records the parts of a report that do not concern a particular publisher.
func (c *Coverage) addBackend(h Holdings, now time.Time) {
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

// findStale returns the sorted names of the backends that lookups should leave out.
func (c *Coverage) findStale() (stale []string) {
	for _, h := range c.reports {
		if h.Coverage.Unwritable {
			stale = append(stale, h.Backend)
		}
	}
	for _, shard := range c.shards {
		if shard == nil {
			continue
		}
		for key, lag := range shard.lags {
			if lag.stale || lag.returned {
				stale = append(stale, key.backend)
			}
		}
	}
	return SortedUnion(stale)
}
