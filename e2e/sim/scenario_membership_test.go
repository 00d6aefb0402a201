package sim

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"testing"
	"time"

	"github.com/multiformats/go-multihash"

	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/ingest/schema"
	"github.com/signpost-index/signpost/internal/cluster/members"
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

// If an indexer is deleted from the pool file and stopped, lookups of its content must return 503, not 404. The content must be found again
// once the indexer returns.
func TestPoolFileEditsLoseNoContent(t *testing.T) {
	run(t, "indexers=1 replicas=1 frontends=3 stopped", func(w *world) {
		a, file := w.machine("a1"), w.writePoolFile("i1")
		a.usePoolFile(file)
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

// When an indexer joins with content, the assigner learns of it before the frontends do. The assigner must not report that content as
// indexed until the frontends can find it.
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
		old, p := w.machine("i1"), w.publisher("p1")
		old.configureIndexer = standalone
		old.start()
		p.publishAt(old, 3)
		p.publishAt(old, 3)
		w.must(old.admin().Freeze(w.ctx))
		w.do("heal; wait 5s")
		w.must(old.isIn(assigner.StateStandalone))
		old.mustRefuseRemoval("restart it with --assigned-only")

		old.configureIndexer = nil
		w.do("stop i1; start i1")
		old.awaitState(15*time.Second, assigner.StateFrozen)
		w.do("withdraw p1 0; publish p1 1")
		w.awaitContent(30 * time.Second)
		old.drain()
		old.retire(time.Minute)
		w.awaitContent(10 * time.Second)
	})
}

// As on Kubernetes, the indexers are the addresses of one DNS name. An indexer that appears there joins the pool without
// a command. Its content is never "not found" while it is away, and it may return at another address.
func TestDNSNameDefinesThePool(t *testing.T) {
	run(t, "indexers=2 replicas=1 stopped", func(w *world) {
		const name, noticed = "indexers.test", members.LookUpEvery + 5*time.Second
		updateDNS := func() {
			var addrs []netip.Addr
			for _, ix := range w.running(indexerKind) {
				addrs = append(addrs, ix.addr)
			}
			w.net.SetName(name, addrs...)
		}
		line := fmt.Appendf(nil, "dns=%s find-port=%d ingest-port=%d admin-port=%d\n", name, findPort, ingestPort, adminPort)
		file := w.replacePoolFile(line)
		withAssigner, onlyDNS := w.machine("f1"), w.machine("f2")
		w.machine("a1").usePoolFile(file)
		withAssigner.configureFrontend = func(c *frontend.Config) { c.PoolFile = file }
		onlyDNS.configureFrontend = func(c *frontend.Config) {
			c.PoolFile = file
			c.Assigners = nil
		}
		w.do("start i1; start i2")
		updateDNS()
		w.do("heal; wait 10s; publish p1 1; publish p2 1; publish p3 1; publish p4 1")
		w.awaitOneReplica(5 * time.Second)

		third := w.startMember("i3")
		updateDNS()
		third.awaitState(noticed, assigner.StateActive)
		w.do("publish p5 1")
		w.awaitOneReplica(noticed)
		w.must(third.hasPart(w.publisher("p5"), 0, 1))
		onlyOnThird := w.records[len(w.records)-1].multihashes[0]

		third.stop()
		updateDNS()
		fails := func(mh multihash.Multihash) error {
			return errors.Join(withAssigner.answers(mh, http.StatusServiceUnavailable, third),
				onlyDNS.answers(mh, http.StatusServiceUnavailable, third))
		}
		w.must(fails(onlyOnThird))
		// Until the frontend withAssigner notices that the indexer has stopped, it still uses the indexer's filter to answer misses
		// with 404.
		w.within(time.Second, "the frontend drops the indexer's filter", func() error { return fails(neverPublished) })
		w.throughout(3*members.LookUpEvery, func() error { return errors.Join(fails(neverPublished), fails(onlyOnThird)) })

		third.renumber()
		third.start()
		updateDNS()
		findsAll := func(f *machine) func() error {
			return func() error {
				return errors.Join(f.finds(w.records...), f.answers(neverPublished, http.StatusNotFound, nil))
			}
		}
		w.within(2*noticed, "the frontend uses only the new address", findsAll(withAssigner))
		w.do("publish p6 1")
		w.within(5*time.Second, "no assignment waits for the old address", findsAll(withAssigner))
		w.awaitOneReplica(5 * time.Minute) // a frontend without an assigner may keep the old address for five minutes
	})
}
