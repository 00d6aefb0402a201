package sim

import (
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file tests freezes that end automatically.

// checkNoMachineNeeded ends the test if health asks for a machine.
func (w *world) checkNoMachineNeeded() {
	w.t.Helper()
	report, err := w.primary().askHealth(membership.Pool)
	w.must(err)
	w.must(expect(report.Needed.Count() == 0, "health asks for %d machines, want none: %v", report.Needed.Count(), report.Conditions))
}

// frozenBy returns the cause of an indexer's freeze, or "" if it is not frozen.
func (m *machine) frozenBy() admin.FrozenBy {
	node, err := m.admin().Node(m.w.ctx)
	m.w.must(err)
	return node.FrozenBy
}

// The disk is full for 10 of every 20 seconds. Each unfreeze would cause another handoff.
func TestSwingingDiskCausesOneFreeze(t *testing.T) {
	run(t, "indexers=1 replicas=1 frontends=1", func(w *world) {
		ix := w.machine("i1")
		w.do("publish p1 3; wait 10s")
		for range 4 {
			w.do("fill i1 10s; publish p1 1")
			w.throughout(10*time.Second, func() error { return expect(ix.frozenBy() != "", "the freeze has ended") })
		}
		w.awaitContent(20 * time.Second)
	})
}

func TestOperatorsFreezeOutlastsAFullDisk(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		w.do("publish p1 3; wait 10s")
		w.do("at a1 freeze i1; fill i1 5s")
		w.do("fill i2 5s; at a1 freeze i2")
		w.do("wait 30s; crash i1; start i1; wait 30s")
		for _, m := range w.members() {
			w.must(expect(m.frozenBy() == admin.FrozenByRequest, "%s is frozen by %q, want by request", m, m.frozenBy()))
		}
	})
}

// The live content always exceeds the quota by half.
func TestFullMachineStaysNearItsQuota(t *testing.T) {
	run(t, "indexers=1 replicas=1 frontends=1 sizes=1024", func(w *world) {
		ix := w.machine("i1")
		entries := func() (n int) {
			w.locked(func() { n = w.storedEntries() })
			return n
		}
		w.do("publish p1 30 1000; wait 20s")
		w.must(expect(ix.frozenBy() == admin.FrozenByQuota, "the indexer is frozen by %q, want by its quota", ix.frozenBy()))
		full := entries()
		for range 20 {
			w.do("turnover p1 3; wait 25s")
			w.must(expect(entries() > full*2/3, "the indexer has %d live entries, want nearly the %d that fit", entries(), full))
		}
	})
}

// The live content is a little more than fits on one machine. As it turns over, each machine fills up while the other one empties.
func TestPoolReusesAnEmptiedMachine(t *testing.T) {
	run(t, "indexers=2 replicas=1 frontends=1 sizes=1024", func(w *world) {
		w.do("publish p1 24 1000; wait 30s")
		for range 6 {
			w.do("turnover p1 12; wait 1m")
			w.checkNoMachineNeeded()
		}
		w.do("settle")
		w.checkNoMachineNeeded()
	})
}
