package sim

import (
	"fmt"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/serve/membership"
)

// This file tests freezes that end automatically, and what many of them leave behind.

// checkNoMachineNeeded ends the test if health asks for a machine.
func (w *world) checkNoMachineNeeded() {
	w.t.Helper()
	report, err := w.primary().askHealth(membership.Pool)
	w.must(err)
	w.must(expect(report.Needed.Count() == 0, "health asks for %d machines, want none: %v", report.Needed.Count(), report.Conditions))
}

// countRanges returns the number of ranges and spans that all members report.
func (w *world) countRanges() (ranges int) {
	for _, m := range w.members() {
		for _, role := range m.roles() {
			ranges += len(role.Ranges) + len(role.Spans)
		}
	}
	return ranges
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
			w.must(expect(w.countRanges() <= 5, "the indexer has %d ranges, want at most 5", w.countRanges()))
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

// Each machine is briefly full in turn, many times. The first contexts stay, and all others are soon removed.
func TestRangesDoNotGrowWithHistory(t *testing.T) {
	for _, tc := range []struct{ indexers, replicas, maxRanges int }{{2, 1, 8}, {3, 2, 11}} {
		t.Run(fmt.Sprint(tc.replicas, "-replicas"), func(t *testing.T) {
			run(t, fmt.Sprintf("indexers=%d replicas=%d frontends=1 sizes=4096", tc.indexers, tc.replicas), func(w *world) {
				w.do("publish p1 4 50; wait 10s")
				for n := range 18 {
					w.do(fmt.Sprintf("fill i%d 5s; wait 5s; withdraw p1 0; publish p1 1 50; wait 15s", n%tc.indexers+1))
				}
				w.within(5*time.Minute, "empty ranges are reclaimed", func() error {
					time.Sleep(10 * time.Second)
					return expect(w.countRanges() <= tc.maxRanges, "the pool has %d ranges, want at most %d", w.countRanges(), tc.maxRanges)
				})
				w.do("settle; probe i1; die p1; replace i2 drained")
			})
		})
	}
}
