package fanout

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/coverage/branch"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// ConfirmedFor is how long a backend's report of its content (Holdings) is considered current. During that time, a
// backend that was frozen is assumed to stay frozen. Lookups also rely on the backend to serve the reported content
// when another backend with that content is down.
const ConfirmedFor = holdings.ReliedOn

// Holdings is one backend's report of which parts of which publishers' chains it stores. AsOf is the time at which the
// report was requested.
type Holdings struct {
	Backend string // as in Backend.Name
	AsOf    time.Time
	// HeldFor is how long after AsOf the backend has promised to stay frozen. The report stays valid for that time, or
	// for ConfirmedFor if HeldFor is 0.
	HeldFor  time.Duration
	Coverage admin.Coverage
	// Rough is true if the report comes from the assigner instead of the backend itself. The assigner knows only the
	// chain ranges. Other backends can therefore replace this backend only if together they have the complete chain.
	Rough bool

	// shards replaces Coverage.Publishers; see shards.go.
	shards *shards
	// origin is what the shards of an assigner's report were built from.
	origin relayOrigin
	// branches records which other backends are confirmed to be on the same branch of a chain as this backend. It is nil if the
	// backend cannot be asked. known is the element for one shard; see inShard.
	branches *[shardCount]*shardBranches
	known    branch.Known

	previous *Holdings // the report of the previous polling round, if it is recent
	silent   bool      // the backend did not answer in this polling round
	process  string    // the backend's process that has last answered a poll; see process.Server.ID

	// replacedAt is when another indexer first answered at the backend's address; see keepReplaced.
	replacedAt time.Time

	// newCoverage sets these fields.
	expired bool // see the method until
	// hasReturned is true if the backend's process has answered this poll, but not the previous one.
	hasReturned bool
	// lastAway is the last polling round in which the backend was silent or new, or had restarted.
	lastAway time.Time
}

// domain returns the backend's failure domain. Without a zone, each address is a domain of its own.
func (h Holdings) domain() holdings.Domain {
	return holdings.DomainOf(peer.ID(h.Backend), h.Coverage.Zone)
}

// lostName returns the name that the backend gets if the pool lists it as lost instead of under its address. An unresponsive backend
// keeps its last report under that name, until the assigner's report arrives. Otherwise its removal would fail lookups in between.
func (h Holdings) lostName() string { return lost.Of(h.Coverage.ID).Name() }

func (h Holdings) end(p *admin.CoveredPublisher) branch.End {
	return branch.EndOf(h.Coverage.ID, p.Ranges, p.Mark, p.Passed, p.Height).WithBeyond(p.BeyondGap)
}

func (h Holdings) byPublisher() map[peer.ID]*admin.CoveredPublisher {
	all := make(map[peer.ID]*admin.CoveredPublisher, len(h.Coverage.Publishers))
	for i := range h.Coverage.Publishers {
		p := &h.Coverage.Publishers[i]
		all[p.Publisher] = p
	}
	return all
}

// until returns the time at which the report expires.
func (h Holdings) until() time.Time {
	if h.Coverage.Frozen {
		return h.AsOf.Add(cmp.Or(h.HeldFor, ConfirmedFor))
	}
	return h.AsOf.Add(ConfirmedFor)
}

func (h Holdings) heldAt(now time.Time) bool {
	return h.Coverage.Frozen && now.Before(h.AsOf.Add(h.HeldFor))
}

// baseline returns the report to use when checking whether other backends have all of this backend's content. That is
// the report of the previous polling round if there is one, and otherwise h itself.
func (h Holdings) baseline() Holdings {
	if h.previous != nil {
		return *h.previous
	}
	return h
}

// withPrevious returns a copy of h that remembers the report of the previous polling round (see baseline). It ignores a
// previous report that is too old. The pool may report an advertisement as indexed after holdings.ReportedAfter, and
// assumes that every frontend's reports include the advertisement by then.
func (h Holdings) withPrevious(previous Holdings) Holdings {
	recent := h.AsOf.Sub(previous.AsOf) <= holdingsEvery+time.Second
	if h.Rough || previous.Rough {
		// A report from the assigner can be older than one round, because the assigner polls on its own schedule.
		recent = time.Since(previous.AsOf) <= ConfirmedFor
	}
	if recent && previous.Coverage.Replicas > 1 && previous.Coverage.ID == h.Coverage.ID {
		previous.previous, previous.branches = nil, nil
		h.previous = &previous
	}
	return h
}

// withProgressOf returns the assigner's report h, updated from a report that came directly from the backend. For each
// publisher, it uses the direct report's entry if that entry has the same chain ranges and more applied ads. The direct
// report can be ahead, because the assigner reads the progress of a large indexer less often than frontends do.
func (h Holdings) withProgressOf(direct Holdings) Holdings {
	if direct.Coverage.ID != h.Coverage.ID || direct.shards == nil {
		return h
	}
	h.Coverage.Publishers = slices.Clone(h.Coverage.Publishers)
	for i := range h.Coverage.Publishers {
		p := &h.Coverage.Publishers[i]
		q := direct.shards.find(p.Publisher)
		if q == nil || !slices.Equal(p.Ranges, q.Ranges) {
			continue
		}
		p.EndHeight = q.EndHeight // the assigner does not know it
		if holdings.Progress(q) > holdings.Progress(p) {
			*p = *q
		} else if q.Mark == p.Mark && q.Above == p.Above && q.Unsure == p.Unsure {
			p.Gaps, p.More, p.Ahead = q.Gaps, q.More, q.Ahead // nor does it know which advertisements are missing
		}
	}
	return h
}

// SetHoldings replaces the reports of which content each backend stores. From then on, an answer is complete without a
// frozen or replicated backend if the backends that answered have all of its content. Reports about backends that the
// Finder does not query are ignored.
func (f *Finder) SetHoldings(all []Holdings) {
	f.updateMu.Lock()
	defer f.updateMu.Unlock()
	f.lastReports = sortedReports(all)
	f.updateCoverage(f.links.Load())
}

// Complete reports whether answers are currently complete. At least one backend must respond, and the responding
// backends must have all the content of the unresponsive backends (see Silent).
func (f *Finder) Complete() bool {
	var unresponsive []string
	links := f.links.Load().all
	for _, l := range links {
		if !l.isUp() {
			unresponsive = append(unresponsive, l.Name)
		}
	}
	slices.Sort(unresponsive)
	return len(unresponsive) < len(links) && f.coverage.Load().completeWithout(unresponsive, time.Now())
}

// updateCoverage recomputes which content the given backends store, from their last reports. The set is either the
// Finder's current set of backends, or the set that is about to replace it. The caller must hold f.updateMu.
func (f *Finder) updateCoverage(set *links) {
	links, now := set.all, time.Now()
	var all []Holdings
	newest := make(map[peer.ID]time.Time)
	for _, h := range f.lastReports {
		// The name of a lost indexer is in lower case if the frontend knows only its URL.
		isItsLink := func(l *link) bool {
			return l.Name == h.Backend || l.presence == absentLost && strings.EqualFold(l.Name, h.Backend)
		}
		i := slices.IndexFunc(links, isItsLink)
		if i < 0 && h.silent && !slices.ContainsFunc(f.lastReports, func(other Holdings) bool { return other.Backend == h.lostName() }) {
			h.Backend = h.lostName()
			i = slices.IndexFunc(links, isItsLink)
		}
		if i < 0 {
			continue
		}
		h.Backend = links[i].Name
		heard := links[i].lastResponse.Load()
		outdated := func(report Holdings) bool { return heard != nil && heard.Sub(report.AsOf) > ConfirmedFor }
		if outdated(h.baseline()) {
			h.previous = nil
		}
		if outdated(h) {
			// The backend has answered lookups long after the report h, so it may have ingested content that h does not
			// list. Other backends might not have that content, so do not let replicas replace this backend.
			h.Coverage.Replicas = 0
		}
		if id := h.Coverage.ID; id != "" && h.AsOf.After(newest[id]) {
			newest[id] = h.AsOf
		}
		all = append(all, h)
	}
	before := cmp.Or(f.coverage.Load(), new(coverage))
	moved, clones := make(map[string]bool), findClones(all, before.clones)
	all = slices.DeleteFunc(all, func(h Holdings) bool {
		moved[h.Backend] = !clones[h.Backend] && newest[h.Coverage.ID].Sub(h.AsOf) >= holdingsEvery
		return moved[h.Backend]
	})
	for _, l := range links {
		if _, reported := moved[l.Name]; !reported && l.presence == absentLost && hasSilentAddress(l.lost, all) {
			moved[l.Name] = true
		}
	}
	c := newCoverage(all, before, now)
	c.moved, c.clones = moved, clones
	c.formerAddresses = formerAddresses(links, all)
	c.starting, c.startingUntil = startingAddresses(links, f.lastReports, moved, now)
	for _, h := range c.reports {
		l := links[slices.IndexFunc(links, func(l *link) bool { return l.Name == h.Backend })]
		if _, supplies := c.versions[h.Backend]; supplies {
			c.reporters = append(c.reporters, reporter{l, h.process})
		}
		if h.hasReturned {
			l.noteReturn()
		}
	}
	if !maps.Equal(before.versions, c.versions) || !slices.Equal(before.stale, c.stale) {
		f.clearCache()
	}
	set.coverage.Store(c)
	f.coverage.Store(c)

	// Finding the reserves can take a while, and lookups must not use the outdated coverage in the meantime.
	reserves := c.findReserves(links, now)
	if len(reserves) > 0 {
		c.reserves.Store(&reserves)
	}
	if c.rulesDiffer() && !before.rulesDiffer() {
		f.log.Info("the indexers' policies, denylists or --allow-private settings differ, so lookups query all replicas")
	}
	spare := 0
	for _, h := range all {
		if c.completeWithout([]string{h.Backend}, now) {
			spare++
		}
	}
	f.metrics.spare.Set(float64(spare))
	inReserve := 0
	for _, r := range c.preferredReserves(links, f.zone, now) {
		inReserve = max(inReserve, len(r))
	}
	f.metrics.reserve.Set(float64(inReserve))
}

// findClones returns the backends that have the identity of another, but are not the same indexer, because both have answered one poll
// from different processes. earlier is the result of the previous polling round.
func findClones(all []Holdings, earlier map[string]bool) map[string]bool {
	byID := make(map[peer.ID][]Holdings, len(all))
	for _, h := range all {
		if h.Coverage.ID != "" {
			byID[h.Coverage.ID] = append(byID[h.Coverage.ID], h)
		}
	}
	clones := make(map[string]bool)
	for _, same := range byID {
		for i, a := range same {
			for _, b := range same[i+1:] {
				bothRun := !a.silent && !b.silent && a.process != "" && b.process != "" && a.process != b.process
				if bothRun || earlier[a.Backend] && earlier[b.Backend] {
					clones[a.Backend], clones[b.Backend] = true, true
				}
			}
		}
	}
	return clones
}

// hasSilentAddress reports whether a lost indexer still has a report under its former address, which no longer responds.
//
// A frontend learns that an indexer is lost a few seconds before it receives the assigner's report of the lost content. In
// the meantime, the report for the former address describes that content, so the loss is not a second failure.
func hasSilentAddress(indexer lost.Indexer, all []Holdings) bool {
	return slices.ContainsFunc(all, func(h Holdings) bool {
		return h.silent && h.Coverage.ID != "" && indexer.Is(lost.Of(h.Coverage.ID))
	})
}

// formerAddresses returns the value of coverage.formerAddresses.
func formerAddresses(links []*link, all []Holdings) (found []formerAddress) {
	for _, l := range links {
		if l.presence != absentLost {
			continue
		}
		for _, h := range all {
			if h.Coverage.Replicas > 1 && h.Backend != l.Name && l.lost.Is(lost.Of(h.Coverage.ID)) {
				found = append(found, formerAddress{lost: l.Name, backend: h.Backend})
			}
		}
	}
	return found
}

// startingAddresses returns the addresses that are probably the new address of a restarting indexer, and until when lookups
// are complete without them. In Kubernetes, a restarted indexer gets its new address before it answers there, and the report
// for its old address still describes its content.
//
// An address qualifies if DNS has added it and it has never answered, but only while another backend is restarting or
// has crashed.
func startingAddresses(links []*link, all []Holdings, moved map[string]bool, now time.Time) (names []string, until time.Time) {
	var valid time.Duration
	for _, h := range all {
		switch {
		case h.heldAt(now) && !h.Rough:
			valid = max(valid, h.until().Sub(now))
		case h.silent && h.Coverage.Replicas > 1 && !moved[h.Backend]:
			valid = max(valid, ConfirmedFor)
		}
	}
	for _, l := range links {
		reported := slices.ContainsFunc(all, func(h Holdings) bool { return h.Backend == l.Name })
		if valid > 0 && l.joined && l.lastResponse.Load() == nil && !reported {
			names = append(names, l.Name)
		}
	}
	return names, now.Add(valid)
}
