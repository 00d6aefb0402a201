package fanout

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/coverage/branch"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
)

// ConfirmedFor is how long a backend's report is considered current. During that time a frozen backend is assumed to
// stay frozen, and the reported content can substitute for that of another backend.
const ConfirmedFor = holdings.ReliedOn

// Holdings is a report of the parts of chains that one backend has. AsOf is the time at which it was requested.
type Holdings struct {
	Backend string // as in Backend.Name
	AsOf    time.Time
	// HeldFor is how long after AsOf the backend has promised to stay frozen. The report stays valid for that time, or
	// for ConfirmedFor if HeldFor is 0.
	HeldFor  time.Duration
	Coverage admin.Coverage
	// Rough is true if the assigner reported the holdings. It knows only the ranges, so only a complete replica on other
	// backends can replace this backend.
	Rough bool

	known    branch.Known // chain ends of other backends that this one is known to have
	previous *Holdings    // the report of the previous polling round, if it is recent
	silent   bool         // the backend did not answer in this polling round
}

func (h Holdings) end(p *admin.CoveredPublisher) branch.End {
	return branch.EndOf(h.Coverage.ID, p.Ranges, p.Mark, p.Passed)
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

// baseline returns the report that other backends must match to replace this replicated backend.
func (h Holdings) baseline() Holdings {
	if h.previous != nil {
		return *h.previous
	}
	return h
}

// after returns h with the report of the previous polling round as its baseline, if that is recent enough for
// holdings.ReportedAfter.
func (h Holdings) after(previous Holdings) Holdings {
	recent := h.AsOf.Sub(previous.AsOf) <= holdingsEvery+time.Second
	if h.Rough || previous.Rough {
		// The assigner reads the backend at its own pace, so consecutive relayed reports are unevenly spaced.
		recent = time.Since(previous.AsOf) <= ConfirmedFor
	}
	if recent && previous.Coverage.Replicas > 1 && previous.Coverage.ID == h.Coverage.ID {
		previous.previous, previous.known = nil, nil
		h.previous = &previous
	}
	return h
}

// withProgressOf returns the assigner's report h, using the progress from the backend's own report wherever that is
// further ahead. The assigner notices new roles promptly, but reads the progress of a large indexer less often than
// frontends do.
func (h Holdings) withProgressOf(own Holdings) Holdings {
	if own.Coverage.ID != h.Coverage.ID || len(own.Coverage.Publishers) == 0 {
		return h
	}
	reported := own.byPublisher()
	h.Coverage.Publishers = slices.Clone(h.Coverage.Publishers)
	for i := range h.Coverage.Publishers {
		p := &h.Coverage.Publishers[i]
		if q := reported[p.Publisher]; q != nil && slices.Equal(p.Ranges, q.Ranges) && progress(q) > progress(p) {
			*p = *q
		}
	}
	return h
}

// SetHoldings replaces the known holdings of all backends. From then on, an answer is complete without a frozen or
// replicated backend if the backends that answered have all of its content. Holdings of a backend that the Finder does not
// ask are ignored.
func (f *Finder) SetHoldings(all []Holdings) {
	f.setting.Lock()
	defer f.setting.Unlock()
	f.told = all
	f.cover(f.links.Load())
}

// Complete reports whether at least one backend responds, and the responding backends have all the content of those
// that Silent returns.
func (f *Finder) Complete() bool {
	var unresponsive []string
	links := f.links.Load().all
	for _, l := range links {
		if !l.isUp() {
			unresponsive = append(unresponsive, l.Name)
		}
	}
	slices.Sort(unresponsive)
	return len(unresponsive) < len(links) && f.coverage.Load().dispensable(unresponsive, time.Now())
}

// cover computes and stores the coverage of set, which is the current set of backends or is about to become it. The
// caller must hold f.setting.
func (f *Finder) cover(set *links) {
	links, now := set.all, time.Now()
	var all []Holdings
	newest := make(map[peer.ID]time.Time)
	for _, h := range f.told {
		i := slices.IndexFunc(links, func(l *link) bool { return l.Name == h.Backend })
		if i < 0 {
			continue
		}
		heard := links[i].heard.Load()
		outdated := func(report Holdings) bool { return heard != nil && heard.Sub(report.AsOf) > ConfirmedFor }
		if outdated(h.baseline()) {
			h.previous = nil
		}
		if outdated(h) {
			// The backend answers lookups but not polls, so the pool may have reported content that is missing from h.
			h.Coverage.Replicas = 0
		}
		if id := h.Coverage.ID; id != "" && h.AsOf.After(newest[id]) {
			newest[id] = h.AsOf
		}
		all = append(all, h)
	}
	moved := make(map[string]bool)
	all = slices.DeleteFunc(all, func(h Holdings) bool {
		moved[h.Backend] = newest[h.Coverage.ID].Sub(h.AsOf) >= holdingsEvery
		return moved[h.Backend]
	})
	for _, l := range links {
		if _, reported := moved[l.Name]; !reported && standsForSilent(l.Name, all) {
			moved[l.Name] = true
		}
	}
	c := newCoverage(append(all, expected(links, f.told, moved, now)...), now)
	c.moved = moved
	if before := f.coverage.Load(); before == nil || !maps.Equal(before.versions, c.versions) {
		f.forget()
	}
	set.coverage.Store(c)
	f.coverage.Store(c)
	spare := 0
	for _, h := range all {
		if c.dispensable([]string{h.Backend}, now) {
			spare++
		}
	}
	f.metrics.spare.Set(float64(spare))
}

// standsForSilent reports whether a backend is the placeholder of a lost indexer that is still accounted for at its former,
// unresponsive address. The assigner names the placeholder after the indexer's ID, and a frontend learns of it a few
// seconds before it has the placeholder's holdings.
func standsForSilent(name string, all []Holdings) bool {
	return slices.ContainsFunc(all, func(h Holdings) bool {
		return h.silent && h.Coverage.ID != "" && name == holdings.LostURL(h.Coverage.ID)
	})
}

// expected returns empty holdings for addresses that DNS has added and that have never answered, while another backend is
// restarting or has crashed. In Kubernetes a restarted indexer has its new address before it answers there. Its content
// is accounted for at its old address.
func expected(links []*link, all []Holdings, moved map[string]bool, now time.Time) (empty []Holdings) {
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
		if valid > 0 && l.joined && l.heard.Load() == nil && !reported {
			empty = append(empty, Holdings{Backend: l.Name, AsOf: now, HeldFor: valid, Coverage: admin.Coverage{Frozen: true}})
		}
	}
	return empty
}
