package fanout

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/branch"
	"github.com/signpost-index/signpost/internal/holdings"
)

// ConfirmedFor is how long the holdings that a frozen backend reported may replace its
// answer. Those of a backend that is not frozen never do: it may have indexed
// something since.
const ConfirmedFor = holdings.ReliedOn

// Holdings are the parts of chains that one backend has, and when it was asked for
// them.
type Holdings struct {
	Backend string // as in Backend.Name
	AsOf    time.Time
	// HeldFor is how long from AsOf the backend is sure to stay frozen. Its holdings
	// stay valid for this time, or for ConfirmedFor if it is 0.
	HeldFor  time.Duration
	Coverage admin.Coverage
	// Rough is true if the assigner reported the holdings. It knows only the ranges,
	// so only a whole copy on other backends can replace this one.
	Rough bool

	known branch.Known // the ends of frozen backends that this one was seen to have
}

func (h Holdings) end(p *admin.CoveredPublisher) branch.End {
	return branch.EndOf(h.Coverage.ID, p.Ranges, p.Mark, p.Passed)
}

// until is how long what was said may stand for the backend's own answer.
func (h Holdings) until() time.Time {
	if h.Coverage.Frozen {
		return h.AsOf.Add(cmp.Or(h.HeldFor, ConfirmedFor))
	}
	return h.AsOf.Add(ConfirmedFor)
}

func (h Holdings) heldAt(now time.Time) bool {
	return h.Coverage.Frozen && now.Before(h.AsOf.Add(h.HeldFor))
}

// coverage tells which backends an answer can do without, because the backends that
// answered have all that the silent ones hold. It is safe for concurrent use.
type coverage struct {
	moved map[string]bool      // former addresses: the indexer has answered at another backend since, as in Kubernetes
	until map[string]time.Time // how long what frozen backends said may stand
	// versions tell, by backend, whether it holds the same as before.
	versions map[string]string
	by       map[peer.ID][]holding
	decided  sync.Map // from the names of those silent to whether the answer is complete without them
}

// holding is what one backend holds of one publisher.
type holding struct {
	backend string
	rough   bool
	part    holdings.Part
	end     branch.End
	known   branch.Known
	admin.CoveredPublisher
}

func newCoverage(all []Holdings) *coverage {
	c := &coverage{until: make(map[string]time.Time), by: make(map[peer.ID][]holding), versions: make(map[string]string)}
	for _, h := range all {
		c.versions[h.Backend] = h.Coverage.Version
		if h.Coverage.Frozen {
			c.until[h.Backend] = h.until()
		}
		for _, p := range h.Coverage.Publishers {
			part := holdings.Part{Ranges: p.Ranges, Height: p.Height, Empty: p.Mark == "" && max(p.Height, p.Top) == 0, Leans: len(p.Lacks) > 0}
			c.by[p.Publisher] = append(c.by[p.Publisher], holding{h.Backend, h.Rough, part, h.end(&p), h.known, p})
		}
	}
	return c
}

// dispensable tells whether the answer is complete without the silent backends, which
// are sorted. A backend that is not frozen, or did not report its holdings lately, is
// always needed.
func (c *coverage) dispensable(silent []string, now time.Time) bool {
	if silent = slices.DeleteFunc(silent, func(name string) bool { return c.moved[name] }); len(silent) == 0 {
		return true
	}
	for _, name := range silent {
		if until, known := c.until[name]; !known || now.After(until) {
			return false
		}
	}
	key := strings.Join(silent, "\n")
	if covered, known := c.decided.Load(key); known {
		return covered.(bool)
	}
	covered := true
	for _, all := range c.by {
		covered = covered && coveredWithout(all, silent)
	}
	c.decided.Store(key, covered)
	return covered
}

// coveredWithout tells whether the other backends have all that silent ones hold of a
// publisher: its whole chain, on their branch and as far as they have come, or else each of their ranges.
func coveredWithout(all []holding, silent []string) bool {
	for _, g := range all {
		if !slices.Contains(silent, g.backend) {
			continue
		}
		var left []holdings.Part
		var offChain []string
		for _, h := range all {
			if h.part.Empty = h.part.Empty || !h.known.Has(h.end, g.end); !slices.Contains(silent, h.backend) {
				left = append(left, h.part)
				offChain = append(offChain, h.OffChainParts...)
			}
		}
		has := func(stretch admin.Range, height uint64) bool { return holdings.Copies(left, stretch, height, 1) > 0 }
		// What an owner has above its mark cannot be compared: another backend may have only some of it.
		if g.Role == admin.RoleOwner && (g.More || len(g.Gaps) > 0) {
			return false
		}
		if g.OffChain && !holdings.OffChainCovered(g.OffChainParts, offChain) {
			return false
		}
		if g.Role == admin.RoleOwner && g.part.Empty || has(admin.Range{}, max(g.Height, g.Top)) {
			continue
		}
		if g.rough || len(g.Also) > 0 || g.Top > 0 || slices.ContainsFunc(g.Ranges, func(r admin.Range) bool { return !has(r, g.Height) }) {
			return false
		}
	}
	return true
}

// SetHoldings replaces the known holdings of all backends. From then on an answer is
// complete without a frozen backend if the backends that answered have all that it
// holds. Holdings that are too old, or of a backend that the Finder does not ask, do
// not count.
func (f *Finder) SetHoldings(all []Holdings) {
	f.setting.Lock()
	defer f.setting.Unlock()
	f.told = all
	f.cover()
}

// cover works out what the backends that are asked hold. The caller holds setting.
func (f *Finder) cover() {
	links, now := f.links.Load().all, time.Now()
	all := slices.SortedFunc(slices.Values(f.told), func(a, b Holdings) int { return cmp.Compare(a.Backend, b.Backend) })
	all = slices.DeleteFunc(all, func(h Holdings) bool {
		return !slices.ContainsFunc(links, func(l *link) bool { return l.Name == h.Backend })
	})
	newest, moved := make(map[peer.ID]time.Time), make(map[string]bool)
	for _, h := range all {
		if id := h.Coverage.ID; id != "" && h.AsOf.After(newest[id]) {
			newest[id] = h.AsOf
		}
	}
	all = slices.DeleteFunc(all, func(h Holdings) bool {
		moved[h.Backend] = newest[h.Coverage.ID].Sub(h.AsOf) >= holdingsEvery
		return moved[h.Backend] || now.After(h.until())
	})
	c := newCoverage(append(all, expected(links, f.told, now)...))
	c.moved = moved
	if before := f.coverage.Load(); before == nil || !maps.Equal(before.versions, c.versions) {
		f.forget()
	}
	f.coverage.Store(c)
	spare := 0
	for _, h := range all {
		if c.dispensable([]string{h.Backend}, time.Now()) {
			spare++
		}
	}
	f.metrics.spare.Set(float64(spare))
}

// expected returns empty holdings for backends that DNS has added and that never answered, while another one is
// held: in Kubernetes a restarted indexer has a new address before it answers there. What that indexer holds
// counts at its old address.
func expected(links []*link, all []Holdings, now time.Time) (empty []Holdings) {
	var held time.Duration
	for _, h := range all {
		if h.heldAt(now) && !h.Rough {
			held = max(held, h.until().Sub(now))
		}
	}
	for _, l := range links {
		if held > 0 && l.joined && l.heard.Load() == nil && !slices.ContainsFunc(all, func(h Holdings) bool { return h.Backend == l.Name }) {
			empty = append(empty, Holdings{Backend: l.Name, AsOf: now, HeldFor: held, Coverage: admin.Coverage{Frozen: true}})
		}
	}
	return empty
}
