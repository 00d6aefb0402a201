package reconcile_test

import (
	"fmt"
	"slices"

	"github.com/signpost-index/signpost/internal/content/facts"
	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/placement"
	"github.com/signpost-index/signpost/store/internal/factlog"
	"github.com/signpost-index/signpost/store/internal/records"
	"github.com/signpost-index/signpost/store/internal/rows"
	"github.com/signpost-index/signpost/store/internal/storetest"
)

// knowledge is what the oracle remembers about a history.
type knowledge struct {
	items   map[segment.Name]*ad // all that any reader has stored
	killed  map[segment.Name]bool
	found   map[*ad]int         // the number of members that found each addition after the preceding step
	checked map[*machine]uint64 // the number of changes of each process at its last check

	destroyed  int // the number of disks that have broken their promises
	isForked   bool
	hasExpired bool
}

func newKnowledge() knowledge {
	return knowledge{items: map[segment.Name]*ad{}, killed: map[segment.Name]bool{}, checked: map[*machine]uint64{}}
}

// noteItems learns from a reader's log which items it has stored and killed.
func (p *pool) noteItems(n *node, c *chain) {
	n.must(n.Logs.View("inspect", c.publisher, func(tx *factlog.Tx) error {
		for _, a := range c.ads {
			for _, item := range tx.Ad(n.s.KeySecret.AdID(a.CID)).Items {
				p.items[item.Name] = a
			}
		}
		for name, a := range p.items {
			p.killed[name] = p.killed[name] || c.byCID[a.CID] == a && tx.StateOf(name) == factlog.ItemKilled
		}
		return nil
	}))
}

// finders returns the members whose lookups find an addition.
func (p *pool) finders(a *ad) []*node {
	return slices.DeleteFunc(slices.Clone(p.nodes), func(n *node) bool { return !n.has(a) })
}

// acceptLosses must follow a fault that may have destroyed content.
func (p *pool) acceptLosses() { p.found = nil }

// mayBeRemoved reports whether the chain has a removal that a reader may apply to an addition.
func (p *pool) mayBeRemoved(c *chain, a *ad) bool {
	return slices.ContainsFunc(c.ads, func(r *ad) bool {
		return r.Kind == facts.Removal && r.context() == a.context() && (r.number > a.number || p.isForked)
	})
}

// checkStep checks what must hold at all times.
func (p *pool) checkStep() {
	hasChanged := false
	for _, n := range p.nodes {
		changes := n.s.Changes.Load() + 1
		if p.checked[n.machine] == changes {
			continue
		}
		p.checked[n.machine], hasChanged = changes, true
		n.must(storetest.Sound(n.s))
		for _, c := range p.chains {
			p.checkPromises(n, c)
		}
	}
	if hasChanged {
		p.checkNothingIsLost()
	}
}

// checkPromises checks that a member has what its report says, and that the others have it too if a frontend would do without it.
func (p *pool) checkPromises(n *node, c *chain) {
	report := n.report(c)
	if p.hasExpired && report.Forgotten < n.head(c).Forgotten {
		return
	}
	var others []segment.Report
	for _, other := range p.nodes {
		if other != n {
			others = append(others, other.report(c))
		}
	}
	isCovered := placement.Covers(others, report) && !p.hasExpired
	for name, a := range p.items {
		if p.killed[name] || name.N > report.Segments[name.Segment].Have {
			continue
		}
		if !n.has(a) {
			p.t.Fatalf("%s reports the item %s of %s, but does not find it", string(n.id), name, a)
		}
		if isCovered && len(p.finders(a)) == 1 {
			p.t.Fatalf("%s would not be found without %s", a, string(n.id))
		}
	}
}

// checkNothingIsLost checks that the protocol deletes live content only where it has more than its replicas.
func (p *pool) checkNothingIsLost() {
	found := make(map[*ad]int)
	for _, c := range p.chains {
		for _, a := range c.matching(func(a *ad) bool { return a.Kind == facts.Addition && !p.mayBeRemoved(c, a) }) {
			found[a] = len(p.finders(a))
			if found[a] < min(p.found[a], p.replicas-p.destroyed) && !p.hasExpired {
				p.t.Fatalf("%s has gone from %d to %d replicas", a, p.found[a], found[a])
			}
		}
	}
	p.found = found
}

// checkSettled compares a pool that has nothing left to do with the chains.
func (p *pool) checkSettled() {
	for _, c := range p.chains {
		current := c.matching(c.head.follows)
		want := applyInOrder(current)
		for _, a := range current {
			if a.Kind == facts.Addition {
				p.checkReplicas(c, a, want)
			}
		}
		p.checkRoles(c)
	}
}

// checkReplicas checks that an addition is found exactly as often as configured, and with the same results everywhere.
func (p *pool) checkReplicas(c *chain, a *ad, want result) {
	finders, wantFinders := p.finders(a), p.replicas
	if want.removed[a] {
		wantFinders = 0
	}
	if len(finders) != wantFinders {
		p.t.Fatalf("%d members find %s, want %d:\n%s", len(finders), a, wantFinders, p.reports())
	}
	zones, allZones := make(map[string]bool), make(map[string]bool)
	for _, n := range p.nodes {
		if !n.isDraining {
			allZones[n.zone] = true
		}
	}
	for _, n := range finders {
		zones[n.zone] = true
		if metadata, _ := n.found(a); metadata != want.metadata[a.context()].String() {
			p.t.Fatalf("%s finds %s with the metadata of %s, want that of %s", string(n.id), a, metadata, want.metadata[a.context()])
		}
		if got, want := n.registryOf(a), p.node(p.readers[c.publisher]).registryOf(a); got != want {
			p.t.Fatalf("%s finds %s with %s, but the reader has %s", string(n.id), a, got, want)
		}
	}
	if len(zones) < min(wantFinders, len(allZones)) {
		p.t.Fatalf("%s is only in the zones %v", a, zones)
	}
}

// registryOf returns the addresses and extended providers that lookups add to an addition.
func (n *node) registryOf(a *ad) string {
	registered, _, err := records.On(n.s).Provider(a.Provider)
	n.must(err)
	whole, contextual, err := records.On(n.s).Extended(a.Provider, a.ContextID)
	n.must(err)
	return fmt.Sprintf("the addresses %v, and the extended providers %v and %v", registered.Addrs, whole, contextual)
}

// checkRoles checks that the log has its replicas, that all drains have ended, and that lookups can do without any one member.
func (p *pool) checkRoles(c *chain) {
	var reports []segment.Report
	owners := 0
	for _, n := range p.nodes {
		report := n.report(c)
		reports = append(reports, report)
		if report.Role != segment.Holder {
			owners++
		}
		if n.isDraining {
			p.checkIsEmpty(n)
		}
	}
	if owners != p.replicas {
		p.t.Fatalf("%s has %d owners, want %d", string(c.publisher), owners, p.replicas)
	}
	for i, absent := range reports {
		if p.replicas > 1 && !placement.Covers(slices.Delete(slices.Clone(reports), i, i+1), absent) {
			p.t.Fatalf("lookups would fail without %s:\n%s", string(p.nodes[i].id), p.reports())
		}
	}
}

// checkIsEmpty checks that a member has no rows that grow with a chain.
func (p *pool) checkIsEmpty(n *node) {
	for _, prefix := range append([]byte{rows.PrefixRecord, rows.PrefixProvider}, factlog.Prefixes...) {
		count := storetest.CountRows(p.t, n.s, prefix)
		if count > 0 && prefix != rows.PrefixHead && prefix != rows.PrefixSegment && prefix != rows.PrefixArrival {
			p.t.Fatalf("%s is drained, but has %d rows with the prefix %c:\n%s", string(n.id), count, prefix, p.reports())
		}
	}
}
