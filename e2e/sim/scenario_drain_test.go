package sim

import (
	"cmp"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/indexer"
)

// hasOneReplica checks that a publisher has exactly one owner, which has caught up, and that exactly one running indexer stores the content
// of each advertisement.
func (w *world) hasOneReplica(p *publisher) error {
	var owners []*machine
	for _, ix := range w.running(indexerKind) {
		if ix.roleFor(p).Role == admin.RoleOwner {
			owners = append(owners, ix)
			if err := ix.hasCaughtUp(p); err != nil {
				return err
			}
		}
	}
	for _, a := range p.chain {
		if holders := w.holders(a.record); len(holders) != 1 {
			return fmt.Errorf("%s is stored on %v, want one indexer", a.record.name, holders)
		}
	}
	return expect(len(owners) == 1, "%s has the owners %v, want one", p.name, owners)
}

// awaitOneReplica waits until the frontends find everything, and the pool stores it exactly once. The publishers must
// only have added content.
func (w *world) awaitOneReplica(limit time.Duration) {
	w.t.Helper()
	w.within(limit, "the pool has one replica of everything", func() error {
		for _, p := range w.publishers {
			if err := w.hasOneReplica(p); err != nil {
				return err
			}
		}
		return w.frontendsFind(w.records...)
	})
}

// owner returns the running indexer to which a publisher is assigned, or nil.
func (w *world) owner(p *publisher) *machine {
	for _, ix := range w.running(indexerKind) {
		if ix.roleFor(p).Role == admin.RoleOwner {
			return ix
		}
	}
	return nil
}

// One indexer joins through the pool file, and another through a command. They receive the new publishers, and an existing publisher
// that an operator moves. An old indexer is then drained while its publishers keep advertising. Lookups must be complete throughout,
// and the old indexer can be removed only after the drain. In the "fetching" case, the indexers lack the index secret, so they cannot
// copy from each other and fetch from the publishers instead.
func TestDrainReplacesAnIndexerOfARunningPool(t *testing.T) {
	for name, secret := range map[string][]byte{"copying": indexSecret, "fetching": nil} {
		t.Run(name, func(t *testing.T) {
			run(t, "indexers=2 replicas=1 stopped", func(w *world) {
				a, leaving, edited, added := w.machine("a1"), w.machine("i1"), w.machine("i3"), w.machine("i4")
				for _, ix := range []*machine{leaving, w.machine("i2"), edited, added} {
					ix.configureIndexer = func(c *indexer.Config) { c.IndexSecret = secret }
				}
				a.usePoolFile(w.writePoolFile("i1", "i2"))
				w.do("heal; wait 10s")
				for n := range 6 {
					w.do(fmt.Sprintf("publish p%d 4", n+1))
				}
				w.awaitOneReplica(5 * time.Second)

				w.startMember("i3")
				w.writePoolFile("i1", "i2", "i3")
				w.do("at a1 add i4")
				edited.awaitState(10*time.Second, assigner.StateActive)
				added.awaitState(10*time.Second, assigner.StateActive)
				for _, name := range []string{"p7", "p8", "p9"} {
					w.do("publish " + name + " 1")
					w.within(5*time.Second, "an empty indexer gets "+name, func() error {
						owner := w.owner(w.publisher(name))
						return expect(owner == edited || owner == added, "its owner is %v", owner)
					})
				}
				moved := w.publisher("p1")
				w.ok(a.operator().Move(w.ctx, moved.id, w.owner(moved).id.String(), edited.id.String(), assigner.Wish{}))
				w.do("publish p1 1")
				w.within(10*time.Second, "p1 moves", func() error { return expect(w.owner(moved) == edited, "it is not on %s", edited) })
				w.awaitOneReplica(time.Minute)

				stored := slices.DeleteFunc(slices.Clone(w.records), func(r *record) bool { return !leaving.has(r) })
				w.must(expect(len(stored) > 0, "%s has no content", leaving))
				leaving.mustRefuseRemoval("drain it first", stored[len(stored)-1].publisher.id.String())
				uncached := w.machine("f2")
				stopLookups := w.inBackground(100*time.Millisecond, func(int) error { return uncached.findsInBatches(stored...) })
				defer stopLookups()
				leaving.drain()
				for _, p := range w.publishers {
					w.do("publish " + p.name + " 1")
				}
				w.within(time.Minute, "the drain ends", func() error {
					roles := leaving.roles()
					return expect(len(roles) == 0, "%s still has %+v", leaving, roles)
				})
				rounds := stopLookups()
				w.must(expect(rounds >= 10, "got %d rounds of lookups during the drain, want at least 10", rounds))
				w.awaitOneReplica(5 * time.Second)
				leaving.retire(5 * time.Second)
				w.awaitOneReplica(10 * time.Second)
			})
		})
	}
}

// While the content of a dead publisher is being copied, the target crashes, then the source, and then the target again. The copy
// still completes, and no lookup returns "not found".
func TestCopySurvivesCrashes(t *testing.T) {
	const contexts, perContext, bytesPerSecond = 4, 500, 8 << 10 // the copy takes about 6 seconds
	run(t, "indexers=2 replicas=1 frontends=3 unobserved", func(w *world) {
		p := w.publisher("p1")
		for range contexts {
			p.add(perContext)
		}
		p.announce()
		w.machine("a1").awaitIndexed(15*time.Second, p)
		w.do("die p1")
		source, target := w.ownerAndOther(p)
		w.net.Throttle(target.addr, source.addr, bytesPerSecond)

		frontends, records := w.running(frontendKind), w.allRecords()
		defer w.inBackground(50*time.Millisecond, func(n int) error {
			f, mh := frontends[n%len(frontends)], records[n%contexts].multihashes[n*997%perContext]
			resp, err := w.get(f.url(findPort) + "/multihash/" + mh.B58String())
			acceptable := resp.status == http.StatusOK || resp.status == http.StatusServiceUnavailable
			return cmp.Or(err, expect(acceptable, "%s: got %d, want 200 or 503", f, resp.status))
		})()
		source.drain()
		awaitCopied := func(fraction float64) {
			w.t.Helper()
			w.within(30*time.Second, fmt.Sprint("the copy reaches ", fraction), func() error {
				node, err := target.admin().Node(w.ctx)
				return expect(len(node.Copies) == 1 && node.Copies[0].Done >= fraction, "got the copies %+v, %v", node.Copies, err)
			})
		}
		awaitCopied(0.01)
		// An interrupted copy can resume only from data that the target has flushed. This test has too little data to trigger a flush, so
		// force one with a compaction.
		target.finishJob(admin.JobCompact)
		for n, victim := range []*machine{target, source, target} {
			awaitCopied(0.3 + 0.15*float64(n))
			stored := target.countStored(records[0])
			w.must(expect(stored == 0, "the target shows %d multihashes of an unfinished copy", stored))
			w.do("crash " + victim.name + "; start " + victim.name)
		}
		source.retire(time.Minute)
		w.must(target.findsInBatches(records...))
		w.within(10*time.Second, "a frontend finds everything", func() error { return frontends[2].findsInBatches(records...) })
	})
}

// countStored returns how many of a record's multihashes an indexer finds. It bypasses the network.
func (m *machine) countStored(r *record) (stored int) {
	for i := range r.multihashes {
		if m.has(&record{multihashes: r.multihashes[i:]}) {
			stored++
		}
	}
	return stored
}
