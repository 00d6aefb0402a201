package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/ingest/schema"
)

// Frontends learn of a new indexer by polling, and must have done so before the assigner reports its content.
func TestNewMemberContentIsFoundWhenItIsReported(t *testing.T) {
	run(t, "indexers=1 replicas=1", func(w *world) {
		w.must(w.machine("i1").admin().Freeze(w.ctx))
		w.do("at a1 add i2; publish p1 1")
		w.machine("a1").awaitIndexed(30*time.Second, w.publisher("p1"))
		w.must(w.frontendsFind(w.records...))
	})
}

func TestDrainsNeedNoPublishers(t *testing.T) {
	run(t, "indexers=3 replicas=1 frontends=3", func(w *world) {
		for n := range 6 {
			p := w.publisher(fmt.Sprint("p", n+1))
			changed, removed := p.add(2), p.add(2)
			p.add(2)
			p.withdraw(removed)
			w.locked(func() { changed.metadata = gateway })
			p.push(changed, schema.Advertisement{Entries: changed.entries, Metadata: gateway})
			p.announce()
		}
		w.do("wait 10s; die p1; die p2; die p3; die p4; die p5; die p6")
		operator := w.machine("a1").operator()
		for range 2 {
			leaving := w.holders(w.records[0])[0]
			w.ok(operator.Drain(w.ctx, leaving.id.String(), assigner.Wish{}))
			w.within(time.Minute, "the drain ends", func() error {
				w.must(w.frontendsFind(w.records...))
				roles := leaving.roles()
				return expect(len(roles) == 0, "%s still has %+v", leaving, roles)
			})
			w.ok(operator.Remove(w.ctx, leaving.id.String(), false, assigner.Wish{}))
			leaving.stop()
			w.awaitContent(10 * time.Second)
		}
	})
}

// Deleting a line of the pool file does not give up the indexer's content.
func TestPoolFileEditsLoseNoContent(t *testing.T) {
	run(t, "indexers=1 replicas=1 frontends=3 stopped", func(w *world) {
		a, file := w.machine("a1"), w.writePoolFile("i1")
		a.configureAssigner = func(c *assigner.Config) {
			c.Members = nil
			c.Operating.PoolFile = file
		}
		w.do("heal; wait 10s; publish p1 1; wait 5s; die p1")
		w.machine("i2").start()
		w.writePoolFile("i1", "i2")
		a.awaitMember("i2")
		w.writePoolFile("i2")
		w.do("stop i1")
		w.throughout(30*time.Second, func() error { return w.isInconclusive(w.records[0]) })
		w.writePoolFile("i1", "i2")
		w.do("start i1")
		w.awaitContent(15 * time.Second)
	})
}

// The assigner knows an indexer that joins with content before the frontends do.
func TestJoinedContentIsFoundWhenTheAssignerReportsIt(t *testing.T) {
	run(t, "indexers=1 replicas=1 unobserved", func(w *world) {
		a, joining, p := w.machine("a1"), w.machine("i2"), w.publisher("p1")
		joining.configureIndexer = standalone
		joining.start()
		p.publishAt(joining, 3)
		joining.stop()
		joining.configureIndexer = nil
		w.do("die p1; at a1 add i2")
		w.within(10*time.Second, "the assigner reports the advertisement", func() error {
			if a.reportsIndexed(p.head()) == nil {
				return nil
			}
			return a.shows(ingestPort, "/providers/"+p.id.String(), fmt.Sprintf(`"LastAdvertisement":{"/":%q}`, p.head()))
		})
		w.must(w.frontendsFind(w.records...))
	})
}

func TestStandaloneIndexerJoinsFrozenAndAppliesRemovals(t *testing.T) {
	run(t, "indexers=2 replicas=1 stopped", func(w *world) {
		a, old, p := w.machine("a1"), w.machine("i1"), w.publisher("p1")
		isIn := func(state string) error {
			members := a.poolPage().Members
			matches := func(m assigner.Member) bool { return m.Admin == old.url(adminPort) && string(m.State) == state }
			return expect(slices.ContainsFunc(members, matches), "got %+v, want i1 %s", members, state)
		}
		remove := func(dryRun bool) error {
			_, err := a.operator().Remove(w.ctx, old.url(adminPort), dryRun, assigner.Wish{})
			return err
		}
		old.configureIndexer = standalone
		old.start()
		p.publishAt(old, 3)
		p.publishAt(old, 3)
		w.must(old.admin().Freeze(w.ctx))
		w.do("heal; wait 5s")
		w.must(isIn(string(assigner.StateStandalone)))
		err := remove(false)
		w.must(expect(strings.Contains(fmt.Sprint(err), "restart it with --assigned-only"), "removal: got %v, want a refusal", err))

		old.configureIndexer = nil
		w.do("stop i1; start i1")
		w.within(15*time.Second, "it joins", func() error { return isIn(string(assigner.StateFrozen)) })
		w.do("withdraw p1 0; publish p1 1")
		w.awaitContent(30 * time.Second)
		w.do("at a1 drain i1")
		w.within(time.Minute, "the drain ends", func() error { return remove(true) })
		w.must(remove(false))
		old.stop()
		w.awaitContent(10 * time.Second)
	})
}
