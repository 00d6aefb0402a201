package sim

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/indexer"
)

const survivesZone = "^the pool would survive the loss of any one zone"

// restartInZone restarts the named indexers one at a time, and configures them to be in the given zone.
func (w *world) restartInZone(zone string, names ...string) {
	for _, name := range names {
		w.do("stop " + name)
		w.machine(name).configureIndexer = func(c *indexer.Config) { c.Zone = zone }
		w.do("start " + name + "; wait 2s")
		w.machine(name).awaitState(time.Minute, assigner.StateActive)
	}
}

// restartInTwoZones puts i1 and i2 into the zone east, and i3 and i4 into the zone west.
func (w *world) restartInTwoZones() {
	w.restartInZone("east", "i1", "i2")
	w.restartInZone("west", "i3", "i4")
}

// haveOneReplica checks that, among the named indexers, each publisher has exactly one owner and the start of its chain is stored
// once.
func (w *world) haveOneReplica(names ...string) error {
	owners, starts := make(map[peer.ID]int), make(map[peer.ID]int)
	for _, name := range names {
		for _, role := range w.machine(name).roles() {
			if role.Role == admin.RoleOwner {
				owners[role.Publisher]++
			}
		}
		for _, p := range w.publishers {
			if w.machine(name).has(p.chain[0].record) {
				starts[p.id]++
			}
		}
	}
	for _, p := range w.publishers {
		if owners[p.id] != 1 || starts[p.id] != 1 {
			return fmt.Errorf("%v have %d owners and %d starts of %s, want one of each", names, owners[p.id], starts[p.id], p.name)
		}
	}
	return nil
}

// cleanToOneReplicaPerZone deletes the surplus replicas of a pool in two zones.
func (w *world) cleanToOneReplicaPerZone() {
	w.do("at a1 clean")
	w.within(time.Minute, "each zone has one replica", func() error {
		return errors.Join(w.haveOneReplica("i1", "i2"), w.haveOneReplica("i3", "i4"))
	})
}

func TestExistingPoolSpreadsOverZones(t *testing.T) {
	run(t, "indexers=4 replicas=2 frontends=1", func(w *world) {
		a := w.machine("a1")
		for _, p := range []string{"p1", "p2", "p3"} {
			a.pin(p, "i1", "i2")
		}
		w.do("publish p1 3; publish p2 3; publish p3 3; wait 5s; fork p3 2; wait 20s; die p2")
		w.awaitSurvival(10*time.Second, "^the pool would survive the loss of any one indexer")

		w.restartInZone("east", "i1", "i2")
		report := w.awaitSurvival(10*time.Second, "not survive the loss of one zone: 2 indexers without --zone")
		if !slices.ContainsFunc(report.Conditions, func(c health.Condition) bool { return c.Code == health.ZoneAtRisk }) {
			t.Errorf("got the conditions %v, want %s", report.Conditions, health.ZoneAtRisk)
		}
		w.restartInZone("west", "i3", "i4")
		w.awaitSurvival(10*time.Second, "3 of 3 publishers .* depends on zone east, and it is pinned there")
		w.must(a.shows(adminPort, "/", "zone west"))

		w.ok(a.operator().SetRebalance(w.ctx, false, assigner.Wish{}))
		for _, p := range w.publishers {
			w.ok(a.operator().Pin(w.ctx, p.id, nil, assigner.Wish{}))
		}
		w.do("wait 20s")
		w.awaitSurvival(0, "3 of 3 publishers .* rebalancing is off")

		w.ok(a.operator().SetRebalance(w.ctx, true, assigner.Wish{}))
		w.awaitSurvival(2*time.Minute, survivesZone)
		w.cleanToOneReplicaPerZone()

		w.do("wait 10s; die p1; die p3; crash i1; crash i2; wait 70s")
		w.must(w.lookUpAll(w.machine("f1")).err)
	})
}

func TestZoneIsLostAndReturns(t *testing.T) {
	run(t, "indexers=4 replicas=2 frontends=1", func(w *world) {
		w.restartInTwoZones()
		w.do("publish p1 3; publish p2 3; publish p3 3; wait 20s")
		w.awaitSurvival(10*time.Second, survivesZone)

		w.do("crash i3; crash i4; publish p1 1; publish p2 1; publish p4 1; wait 20s; die p2; wait 5m")
		w.awaitSurvival(time.Minute, "4 of 4 publishers .* depends on zone east, and no indexer in another zone can accept it")
		w.awaitContent(5 * time.Second)

		w.do("start i3; start i4")
		w.awaitSurvival(2*time.Minute, survivesZone)
		w.cleanToOneReplicaPerZone()

		w.do("wait 10s; crash i1; crash i2; wait 70s")
		w.awaitContent(5 * time.Second)
	})
}

func TestZoneStaysOffAfterPowerLoss(t *testing.T) {
	run(t, "indexers=4 replicas=2 frontends=1 unobserved", func(w *world) {
		w.restartInTwoZones()
		w.do("publish p1 2; publish p2 2; wait 70s")
		w.losePower()
		w.powerUp("f1 i3 i4 a1", func() error { return w.noFrontendDenies(w.records[0]) })
		w.awaitContent(15 * time.Second)
		coverage := w.machine("a1").page(ingestPort, admin.CoveragePath)
		w.must(expect(strings.Count(coverage, `"Zone":"east"`) == 2, "got the coverage %s, want two indexers in zone east", coverage))
	})
}

// Two indexers in the same zone have the only replicas of an advertisement. The power fails as soon as the pool has reported that
// advertisement as indexed, and their zone stays off afterwards. No frontend may answer "not found" for the advertisement's content.
func TestZoneStaysOffWithItsOnlyReplicas(t *testing.T) {
	run(t, "indexers=4 replicas=2 frontends=1 unobserved", func(w *world) {
		w.restartInTwoZones()
		p := w.publisher("p1")
		w.machine("a1").pin("p1", "i1", "i2", "i3")
		w.do("at a1 replication p1 3; publish p1 2; wait 70s; crash i3; wait 15s; publish p1 1; wait 1s; die p1")
		newest := w.records[len(w.records)-1]
		w.within(20*time.Second, "the pool reports the advertisement", func() error { return w.machine("f1").reportsIndexed(p.head()) })
		w.losePower()
		w.powerUp("f1 i3 i4 a1", func() error { return w.noFrontendDenies(newest) })
		w.throughout(20*time.Second, func() error { return w.noFrontendDenies(newest) })
	})
}
