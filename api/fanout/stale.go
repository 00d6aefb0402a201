package fanout

import (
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
//   - It cannot write to its disk.
//   - It has not read as much of a chain as another backend had read holdings.StaleAfter ago.
//   - Another backend has read further while this one was away, and it has not caught up since. The pool does not wait for
//     an unresponsive backend before it reports a removal. A backend also was away if it has restarted or is new.

// lags tracks the backends that have read less of a chain than others. The zero value is ready for use.
type lags struct {
	of        map[lagKey]lag
	processes map[string]string // each backend's process in the previous round
}

type lagKey struct {
	backend   string
	publisher peer.ID
}

// lag is a number of advertisements that a backend must have read by some time, or else it is stale.
type lag struct {
	ads uint64
	due time.Time
}

// update records the reports of a polling round, and returns the names of the stale backends in sorted order. It also
// returns which of their replicas are behind.
func (l *lags) update(all []Holdings, now time.Time) (stale []string, behind map[lagKey]bool) {
	behind = make(map[lagKey]bool)
	furthest := furthestWalks(all)
	before := *l
	*l = lags{of: make(map[lagKey]lag), processes: make(map[string]string)}
	for _, h := range all {
		process, observed := before.processes[h.Backend]
		l.processes[h.Backend] = h.process
		wasAway := h.silent || !observed || process != h.process
		isStale := h.Coverage.Unwritable
		for i := range h.Coverage.Publishers {
			own := &h.Coverage.Publishers[i]
			other := furthest[own.Publisher]
			if other == nil || !holdings.MayMissRemovals(own, other) {
				continue
			}
			key := lagKey{h.Backend, own.Publisher}
			current, known := before.of[key]
			if wasAway {
				current = lag{holdings.Walked(other), now}
			} else if !known || holdings.Walked(own) >= current.ads {
				current = lag{holdings.Walked(other), now.Add(holdings.StaleAfter)}
			}
			l.of[key] = current
			if !now.Before(current.due) || h.Coverage.Unwritable {
				behind[key] = true
				isStale = true
			}
		}
		if isStale {
			stale = append(stale, h.Backend)
		}
	}
	slices.Sort(stale)
	return stale, behind
}

// furthestWalks returns, for each publisher, the report of the responding backend that has read the most of its chain.
func furthestWalks(all []Holdings) map[peer.ID]*admin.CoveredPublisher {
	furthest := make(map[peer.ID]*admin.CoveredPublisher)
	for _, h := range all {
		if h.silent {
			continue
		}
		for i := range h.Coverage.Publishers {
			p := &h.Coverage.Publishers[i]
			if best := furthest[p.Publisher]; best == nil || holdings.Walked(p) > holdings.Walked(best) {
				furthest[p.Publisher] = p
			}
		}
	}
	return furthest
}

// skipFor is how long lookups share a choice of backends to skip. Choosing reads the circuit breakers of all backends.
const skipFor = 100 * time.Millisecond

// skipList is a result of chooseDispensable.
type skipList struct {
	names []string
	until time.Time
}

// dispensableStale returns the names of as many stale backends as lookups can do without. The caller must not modify them.
func (c *coverage) dispensableStale(all []*link) []string {
	if len(c.stale) == 0 {
		return nil
	}
	now := time.Now()
	list := c.skipped.Load()
	if list == nil || !now.Before(list.until) {
		list = &skipList{c.chooseDispensable(all, now), now.Add(skipFor)}
		c.skipped.Store(list)
	}
	return list.names
}

func (c *coverage) chooseDispensable(all []*link, now time.Time) (dispensable []string) {
	absent := slices.Clone(c.silent)
	for _, l := range all {
		if l.breaker.State() != gobreaker.StateClosed {
			absent = append(absent, l.Name)
		}
	}
	for _, name := range c.stale {
		trial := slices.Concat(absent, dispensable, []string{name})
		slices.Sort(trial)
		trial = slices.Compact(trial)
		if len(trial) < len(all) && c.completeWithout(trial, now) {
			dispensable = append(dispensable, name)
		}
	}
	return dispensable
}

// Awaits reports whether the pool must wait for a backend before it reports an advertisement as indexed. That is the case if
// lookups query the backend for the publisher's content, and the backend's last report is below the advertisement's height. A
// height of 0 means unknown. Signpost's own components use Awaits.
func (f *Finder) Awaits(backend string, publisher peer.ID, height uint64) bool {
	c := f.coverage.Load()
	return !slices.Contains(c.unwritable, backend) && slices.ContainsFunc(c.supply[publisher], func(h holding) bool {
		return h.backend == backend && (height == 0 || h.Height < height)
	})
}

// without removes the named backends from a list, and also returns the names that it has removed. It does not modify the list.
func without(links []*link, names []string) (kept []*link, removed []string) {
	if len(names) == 0 {
		return links, nil
	}
	for _, l := range links {
		if slices.Contains(names, l.Name) {
			removed = append(removed, l.Name)
		} else {
			kept = append(kept, l)
		}
	}
	return kept, removed
}
