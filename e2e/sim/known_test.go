package sim

import (
	"slices"
	"time"

	"github.com/signpost-index/signpost/e2e/internal/simdisk"
	"github.com/signpost-index/signpost/e2e/internal/simnet"
)

// knownBug names a defect of the product that is not fixed yet. A history continues after it, so that it hides no other
// bug. Each has a script in testdata/known, which fails once the bug is fixed: then remove the bug from this file.
type knownBug string

const (
	// replicaBehind: replicas stay unequal if neither the publisher nor another member's recent blocks have the
	// difference. Health reports it.
	replicaBehind knownBug = "replica-behind"
	// gaveUp: in lookups, a replica that has rejected or skipped an advertisement counts as complete until the indexer that has
	// the advertisement can compare their ledgers.
	gaveUp knownBug = "gave-up-counts-as-complete"
	// unfinishedDrain: the content of an unfinished chain moves only as recent blocks. Without those, a drain does not end.
	unfinishedDrain knownBug = "unfinished-drain"
	// damageStays: a store is not repaired from a replica if its rows are damaged, or if it does not open.
	damageStays knownBug = "damage-stays"
	// staleIndexer: the results of an indexer that has missed a removal are served if it has just restarted, if it is a clone, or if
	// lookups need it for other content.
	staleIndexer knownBug = "stale-indexer"
)

// rejectAfter is how long an indexer retries an advertisement whose entries it cannot fetch.
const rejectAfter = 6 * time.Hour

// explain returns the known bug whose precondition holds for a violation, or "". It needs world.mu.
func (w *world) explain(v violation) knownBug {
	anyMachine := func(match func(*machine) bool) bool { return slices.ContainsFunc(w.machines, match) }
	diverged := slices.ContainsFunc(w.publishers, func(p *publisher) bool {
		// A replica that is behind cannot catch up with a blocked publisher either.
		return (p.diverged || p.blocked) && (v.record == nil || v.record.publisher == p)
	})
	switch v.property {
	case indexedIsFound, nothingIsLost:
		p := v.record.publisher
		givenUp := len(p.only) > 0 && !p.serves(v.record.added) && (p.skipped || time.Since(p.restricted) > rejectAfter)
		if diverged && givenUp && anyMachine(w.recentlyImpaired) {
			return gaveUp
		}
		if anyMachine(func(m *machine) bool { return m.markedWhole }) {
			return damageStays
		}
	case removedIsGone:
		if v.record.publisher.blocked { // indexers get no announces, so only one that polls learns of the removal
			return staleIndexer
		}
		holders := w.holders(v.record) // empty if the answer came from a cache
		if anyMachine(func(m *machine) bool { return w.recentlyImpaired(m) && (holders == nil || slices.Contains(holders, m)) }) {
			return staleIndexer
		}
		if diverged {
			return replicaBehind
		}
	case healthyIsRedundant, recovers:
		switch {
		case diverged && v.property == recovers && v.machine != nil && v.machine.draining:
			return unfinishedDrain
		case diverged:
			return replicaBehind
		case anyMachine(func(m *machine) bool { return m.damaged }):
			return damageStays
		}
	}
	return ""
}

// noteDivergence is called when a publisher stops serving something. It needs world.mu.
func (w *world) noteDivergence(p *publisher) {
	for _, a := range p.chain {
		holders := len(w.holders(a.record))
		if a.reported.IsZero() || a.record.removal == nil && holders < w.wantedReplicas(p) || a.record.removal != nil && holders > 0 {
			p.diverged = true
		}
	}
	if slices.ContainsFunc(w.machines, func(m *machine) bool { return m.member && w.isImpaired(m) }) {
		p.diverged = true
	}
}

// isImpaired reports whether a fault keeps an indexer from applying changes. It needs world.mu.
func (w *world) isImpaired(m *machine) bool {
	if m.proc == nil || m.hung || m.damaged || m.cloneOf != nil || m.unlisted && w.shape.poolFile {
		return true
	}
	// The assigner sends announces to only one of two indexers with the same identity, and that can be the clone.
	if slices.ContainsFunc(w.machines, func(clone *machine) bool { return clone.member && clone.cloneOf == m }) {
		return true
	}
	if state := m.proc.disk.State(); state != simdisk.Healthy && state != simdisk.NearlyFull {
		return true
	}
	return slices.ContainsFunc(w.publishers, func(p *publisher) bool { return w.net.IsCut(simnet.Link{From: m.addr, To: p.addr}) }) ||
		slices.ContainsFunc(w.running(assignerKind), func(a *machine) bool { return w.net.IsCut(simnet.Link{From: a.addr, To: m.addr}) })
}

func (w *world) recentlyImpaired(m *machine) bool {
	return m.member && (w.isImpaired(m) || time.Since(m.impaired) < time.Minute)
}
