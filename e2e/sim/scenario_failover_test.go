package sim

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/frontend"
	"github.com/signpost-index/signpost/assigner"
)

// takeoverWithin is how long an assigner may take to switch between standby and active.
const takeoverWithin = 15 * time.Second

// poolPage returns the member list that an assigner gives to frontends.
func (m *machine) poolPage() (page assigner.PoolPage) {
	m.w.t.Helper()
	m.w.must(json.Unmarshal([]byte(m.page(ingestPort, assigner.PoolPath)), &page))
	return page
}

func (m *machine) awaitPassive(want bool) {
	m.w.t.Helper()
	m.w.within(takeoverWithin, m.name+" changes its role", func() error {
		return expect(m.poolPage().Passive == want, "passive is %v", !want)
	})
}

// awaitMember waits until an assigner has polled an indexer.
func (m *machine) awaitMember(name string) {
	m.w.t.Helper()
	m.w.within(takeoverWithin, m.name+" reads "+name, func() error {
		members := m.poolPage().Members
		listed := slices.ContainsFunc(members, func(ix assigner.Member) bool { return ix.ID == m.w.machine(name).id })
		return expect(listed, "got %+v", members)
	})
}

// mustNotOmit fails the test if an assigner's member list lacks the named indexer, unless the list is marked as incomplete.
func (m *machine) mustNotOmit(name string) {
	m.w.t.Helper()
	page := m.poolPage()
	listed := slices.ContainsFunc(page.Members, func(ix assigner.Member) bool { return ix.Admin == m.w.machine(name).url(adminPort) })
	m.w.must(expect(listed || page.Incomplete, "%s omits %s from a complete member list", m, name))
}

// addWithContent tells the assigner m to add the named indexer, and gives that indexer the only replica of a new publisher.
func (m *machine) addWithContent(name, publisher string) {
	w := m.w
	w.t.Helper()
	w.do("at " + m.name + " add " + name)
	ix, p := w.machine(name), w.publisher(publisher)
	p.add(3)
	w.must(ix.admin().Assign(w.ctx, p.id))
	w.must(p.announceTo(ix))
	ix.awaitIndexed(10*time.Second, p)
}

// startFrontendOf starts a frontend that is given only one assigner.
func (w *world) startFrontendOf(name string, a *machine) *machine {
	f := w.machine(name)
	f.configureFrontend = func(c *frontend.Config) { c.Assigners = []string{a.url(ingestPort)} }
	f.start()
	return f
}

func TestStandbyForwardsAnnouncesTakesOverAndYields(t *testing.T) {
	run(t, "indexers=1 replicas=1 assigners=2 frontends=0 stopped", func(w *world) {
		primary, standby, p := w.machine("a1"), w.machine("a2"), w.publisher("p1")
		standby.configureAssigner = func(c *assigner.Config) { c.Announces.Journal = "" }
		primary.configureAssigner = standby.configureAssigner
		w.do("start i1; start a1; start a2; wait 10s")
		publishAt := func(a *machine) {
			w.t.Helper()
			r := p.add(3)
			// The standby assigner has no journal to store announces in, so it must not respond until the indexer has received the
			// announce.
			if a == standby {
				w.do("hang i1")
				time.AfterFunc(500*time.Millisecond, func() { w.machine("i1").setHung(false) })
			}
			sent := time.Now()
			w.must(p.announceTo(a))
			w.must(expect(a != standby || time.Since(sent) >= 500*time.Millisecond, "the standby responded before the owner did"))
			w.within(time.Second, "the announce arrives", func() error { return w.machine("i1").finds(r) })
		}
		w.do("publish p1 1; wait 10s")
		w.must(standby.shows(ingestPort, "/health", "assigner standing by"))
		publishAt(primary)
		publishAt(standby)
		w.do("crash a1")
		w.within(takeoverWithin, "takeover", func() error { return standby.shows(ingestPort, "/health", "assigner ready") })
		publishAt(standby)
		w.do("start a1")
		w.within(takeoverWithin, "yielding", func() error { return standby.shows(ingestPort, "/health", "assigner standing by") })
	})
}

func TestPrimaryLearnsOfAnIndexerAddedAtTheLostStandby(t *testing.T) {
	run(t, "indexers=1 replicas=1 assigners=2 frontends=0", func(w *world) {
		primary, standby := w.machine("a1"), w.machine("a2")
		// Make the primary create the file in which it stores the operator's commands.
		w.ok(primary.operator().SetRebalance(w.ctx, false, assigner.Wish{}))
		w.do("stop a1")
		standby.awaitPassive(false)
		w.do("at a2 add i2")
		standby.awaitMember("i2")
		standby.pin("p1", "i2")
		w.do("publish p1 1")
		w.machine("i2").awaitIndexed(10*time.Second, w.publisher("p1"))
		w.do("crash a2; start a1")
		primary.mustNotOmit("i2")
		w.startFrontendOf("f2", primary)
		w.awaitContent(10 * time.Second)
	})
}

func TestStandbyTakesOverWithCurrentMembers(t *testing.T) {
	run(t, "indexers=2 replicas=2 assigners=2 frontends=1", func(w *world) {
		primary, standby := w.machine("a1"), w.machine("a2")
		w.do("at a1 add i3")
		primary.awaitMember("i3")
		primary.pin("p1", "i1", "i3")
		w.do("publish p1 1")
		w.machine("i1").awaitIndexed(10*time.Second, w.publisher("p1"))
		w.machine("i3").awaitIndexed(10*time.Second, w.publisher("p1"))
		standby.awaitMember("i3")
		w.do("crash a1")
		standby.awaitPassive(false)
		// The assignment of p2 will show that the standby has run its planner, which must not have added a replica of p1.
		standby.pin("p2", "i2")
		w.do("publish p2 1")
		w.machine("i2").awaitIndexed(10*time.Second, w.publisher("p2"))
		_, surplus := w.machine("i2").assignment(w.publisher("p1"))
		w.must(expect(!surplus, "the standby has made a third replica of p1"))
	})
}

func TestStandbyCommandsSurviveTheLossOfBothDisks(t *testing.T) {
	run(t, "indexers=2 replicas=1 assigners=2 frontends=0", func(w *world) {
		primary, standby := w.machine("a1"), w.machine("a2")
		reverted := w.publisher("p2").id
		w.ok(primary.operator().SetReplication(w.ctx, reverted, 2, assigner.Wish{}))
		w.ok(standby.operator().SetReplication(w.ctx, reverted, 0, assigner.Wish{}))
		w.ok(standby.operator().SetReplication(w.ctx, w.publisher("p1").id, 2, assigner.Wish{}))
		standby.pin("p1", "i1")
		w.ok(standby.operator().Drain(w.ctx, w.machine("i2").id.String(), assigner.Wish{Reason: "old disk"}))
		w.ok(standby.operator().SetRebalance(w.ctx, false, assigner.Wish{}))
		want := standby.page(adminPort, assigner.IntentsPath)
		w.must(expect(!strings.Contains(want, reverted.String()), "the intents %s contain a reverted command", want))
		w.do("crash a2")
		w.must(primary.shows(adminPort, assigner.IntentsPath, want))
		w.do("wipe a1")
		primary.awaitMember("i1")
		primary.awaitMember("i2")
		w.must(primary.shows(adminPort, assigner.IntentsPath, want))
	})
}

// After its disk is wiped, the primary assigner cannot discover the added indexer i2, because the only member that it knows is dead. The
// standby must take over and keep i2 in the member list until the primary has discovered i2.
func TestStandbyKeepsAnAddedIndexerThatThePrimaryCannotFind(t *testing.T) {
	run(t, "indexers=1 replicas=1 assigners=2 frontends=0", func(w *world) {
		primary, standby := w.machine("a1"), w.machine("a2")
		w.do("at a1 add i2")
		standby.awaitMember("i2")
		w.do("crash i1; wipe a1")
		primary.mustNotOmit("i2")
		standby.awaitPassive(false) // the standby takes over although the primary responds
		page := standby.poolPage()
		w.must(expect(!page.Incomplete && len(page.Members) == 2, "got %+v, want a complete list of both indexers", page))
		w.do("wipe i1")
		primary.awaitMember("i2")
		standby.awaitPassive(true)
	})
}

func TestAssignersAgreeAfterAFailover(t *testing.T) {
	for _, fault := range []string{"stop", "crash", "hang"} {
		t.Run(fault, func(t *testing.T) {
			run(t, "indexers=2 replicas=2 assigners=2 frontends=3", func(w *world) {
				primary, standby := w.machine("a1"), w.machine("a2")
				w.do("publish p1 2; publish p2 2; wait 5s; " + fault + " a1")
				standby.awaitPassive(false)
				w.do("at a2 add i3; at a2 replication p3 3; publish p3 2; wait 20s; crash i1")
				time.Sleep(invisibleAfter)
				w.throughout(3*time.Second, func() error { return w.frontendsFind(w.records...) })
				w.do("settle")
				primary.awaitMember("i3")
				w.must(primary.shows(adminPort, assigner.IntentsPath, w.publisher("p3").id.String()))
				w.must(primary.shows(adminPort, assigner.IntentsPath, standby.page(adminPort, assigner.IntentsPath)))
			})
		})
	}
}

// Frontends that are given only the primary must find the content of an indexer that is added at the standby.
func TestFrontendsFollowTheStandby(t *testing.T) {
	for _, fault := range []string{"crash", "hang"} {
		t.Run(fault, func(t *testing.T) {
			run(t, "indexers=1 replicas=1 assigners=2 frontends=0", func(w *world) {
				primary, standby := w.machine("a1"), w.machine("a2")
				running, withCache := w.startFrontendOf("f2", primary), w.startFrontendOf("f3", primary)
				w.do("crash f3; " + fault + " a1")
				standby.awaitPassive(false)
				standby.addWithContent("i2", "p1")
				w.awaitContent(10 * time.Second)

				withBoth, withFile := w.machine("f1"), w.machine("f4")
				withFile.configureFrontend = func(c *frontend.Config) {
					c.Assigners = []string{primary.url(ingestPort)}
					c.PoolFile = w.writePoolFile("i1")
				}
				for _, f := range []*machine{withCache, withBoth, withFile} {
					f.start()
					w.must(f.finds(w.records...))
				}
				uninformed := w.startFrontendOf("f5", primary)
				for _, path := range []string{"/health", "/providers", "/multihash/" + w.records[0].multihashes[0].B58String()} {
					resp, err := w.get(uninformed.url(findPort) + path)
					w.must(expect(resp.status == http.StatusServiceUnavailable, "%s: got %d, %v; want 503", path, resp.status, err))
				}
				w.do("heal")
				w.within(takeoverWithin, "the uninformed frontend recovers", func() error { return uninformed.finds(w.records...) })
				w.must(running.finds(w.records...))
			})
		})
	}
}

func TestFrontendsAskTheIndexersOfBothActiveAssigners(t *testing.T) {
	run(t, "indexers=1 replicas=1 assigners=2 frontends=0", func(w *world) {
		primary, standby := w.machine("a1"), w.machine("a2")
		w.do("cut a2 a1")
		standby.awaitPassive(false)
		w.startFrontendOf("f1", primary)
		w.startFrontendOf("f2", standby)
		primary.addWithContent("i2", "p1")
		standby.addWithContent("i3", "p2")
		w.awaitContent(10 * time.Second)
	})
}
