package sim

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/indexer"
	"github.com/signpost-index/signpost/ingest/schema"
)

// hasPart checks that an indexer has exactly the content of p.chain[from:to]. If that includes the head, the indexer must also be the
// owner and have caught up. Otherwise it must be a holder.
func (m *machine) hasPart(p *publisher, from, to int) error {
	want := admin.RoleHolder
	if to == len(p.chain) {
		want = admin.RoleOwner
		if err := m.hasCaughtUp(p); err != nil {
			return err
		}
	}
	if got := m.roleFor(p).Role; got != want {
		return fmt.Errorf("%s has the role %q for %s, want %q", m, got, p.name, want)
	}
	for n, a := range p.chain {
		if a != a.record.added {
			continue
		}
		isWithin := from <= n && n < to
		if has := m.has(a.record); has && !isWithin || !has && isWithin && a.record.removal == nil {
			return fmt.Errorf("%s has %s: %v; want that only within its part", m, a.record.name, has)
		}
	}
	return nil
}

// awaitSplit waits until the indexer first has the oldest n advertisements of p, and the indexer owner has the rest.
func (w *world) awaitSplit(p *publisher, n int, first, owner *machine) {
	w.t.Helper()
	w.within(10*time.Second, "the chain is divided", func() error {
		return errors.Join(first.hasPart(p, 0, n), owner.hasPart(p, n, len(p.chain)))
	})
}

// A handoff continues the chain where the frozen indexer stopped. Removals and updates still reach the old content, and
// neither a restart nor an unfreeze moves anything back.
func TestFreezeHandsOffAPublisher(t *testing.T) {
	run(t, "indexers=2 replicas=1", func(w *world) {
		p := w.publisher("p1")
		w.do("publish p1 4; wait 5s")
		w.must(w.frontendsFind(w.records...))
		frozen, other := w.ownerAndOther(p)
		isFrozen := func() error {
			status, err := frozen.admin().Status(w.ctx)
			return expect(err == nil && status.Frozen, "got %+v, %v; want frozen", status, err)
		}
		w.must(frozen.admin().Freeze(w.ctx))
		w.must(isFrozen())
		w.within(15*time.Second, "the handoff", func() error {
			_, isAssigned := other.assignment(p)
			return expect(isAssigned, "%s is not assigned to %s", p.name, other)
		})
		w.must(w.frontendsFind(w.records...))
		publishAndWithdraw := func(old int) {
			w.t.Helper()
			p.withdraw(w.records[old])
			w.do("publish p1 1")
			w.awaitContent(15 * time.Second)
			w.awaitSplit(p, 4, frozen, other)
		}
		p.update(w.records[3])
		publishAndWithdraw(0)

		w.do("wait 2s; crash i1; crash i2; start i1; start i2")
		w.awaitContent(5 * time.Second)
		w.must(isFrozen())
		publishAndWithdraw(1)

		w.must(frozen.admin().Unfreeze(w.ctx))
		publishAndWithdraw(2)
	})
}

func TestUnfreezeFetchesContentNotHandedOff(t *testing.T) {
	run(t, "indexers=1 replicas=1", func(w *world) {
		ix, p := w.machine("i1"), w.publisher("p1")
		w.do("publish p1 2; wait 5s")
		w.must(ix.admin().Freeze(w.ctx))
		for range 5 {
			p.add(3)
		}
		p.withdraw(w.records[0])
		// The assigner forwards the announce even if it tells the publisher to retry, so an error is only logged.
		w.logResult("announce", p.announceTo(w.machine("a1")))
		skipped := w.records[3]
		w.within(5*time.Second, "the indexer skips content", func() error {
			return ix.shows(ingestPort, "/sync/status/ad/"+skipped.added.cid.String(), `"skipped-frozen"`)
		})
		w.must(ix.answers(skipped.multihashes[0], http.StatusNotFound, nil))
		w.must(ix.admin().Unfreeze(w.ctx))
		w.awaitContent(15 * time.Second)
		w.within(5*time.Second, "it owns the whole chain", func() error { return ix.hasPart(p, 0, len(p.chain)) })
	})
}

func TestFreezeOfTheOnlyActiveIndexerActivatesAStandby(t *testing.T) {
	run(t, "indexers=2 replicas=1 stopped", func(w *world) {
		const publishAll = "publish p1 1; publish p2 1; publish p3 1; publish p4 1"
		active, standby := w.machine("i1"), w.machine("i2")
		w.machine("a1").configureAssigner = func(c *assigner.Config) { c.Members[1].Standby = true }
		w.do("heal; wait 10s; " + publishAll + "; wait 5s")
		w.must(expect(len(standby.roles()) == 0, "the standby has publishers while another indexer is active"))
		w.must(active.admin().Freeze(w.ctx))
		w.do(publishAll + "; publish p5 1")
		w.awaitContent(time.Minute)
		for _, p := range w.publishers[:4] {
			w.awaitSplit(p, 1, active, standby)
		}
		w.within(5*time.Second, "the standby owns p5", func() error { return standby.hasPart(w.publisher("p5"), 0, 1) })
	})
}

// A frozen indexer stays frozen across a crash. It answers lookups, compacts, and applies removals, metadata and
// addresses. After an unfreeze it ingests again without a restart, including the content that it skipped.
func TestFrozenIndexerMaintainsItsContent(t *testing.T) {
	run(t, "indexers=1 assigners=0 frontends=0 stopped", func(w *world) {
		ix, p := w.machine("i1"), w.publisher("p1")
		ix.configureIndexer = standalone
		ix.start()
		kept, changed, removed := p.publishAt(ix, 40), p.publishAt(ix, 40), p.publishAt(ix, 40)
		w.must(ix.admin().Freeze(w.ctx))
		w.do("crash i1; start i1")

		const address = "/dns/moved.example.com/tcp/99"
		skipped := p.add(40)
		p.withdraw(removed)
		p.update(changed)
		p.push(&record{}, schema.Advertisement{Entries: schema.NoEntries, Addresses: []string{address}})
		w.must(p.announceTo(ix))
		isMaintained := func() error {
			return errors.Join(ix.finds(kept, changed, removed), ix.answers(skipped.multihashes[0], http.StatusNotFound, nil),
				ix.shows(findPort, "/multihash/"+kept.multihashes[0].B58String(), address))
		}
		w.within(3*time.Second, "the changes are applied", isMaintained)
		ix.finishJob(admin.JobCompact)
		w.must(isMaintained())
		node, err := ix.admin().Node(w.ctx)
		described := node.Frozen && node.FrozenBy == admin.FrozenByRequest && node.StoredBytes > 0 && len(node.Disks) > 0
		w.must(expect(described, "got %+v, %v; want frozen on request, with sizes and disks", node, err))

		w.must(ix.admin().Unfreeze(w.ctx))
		w.must(ix.finds(p.publishAt(ix, 40)))
		w.within(5*time.Second, "the skipped content is fetched", func() error {
			return errors.Join(ix.shows(ingestPort, "/sync/status/ad/"+skipped.added.cid.String(), `"applied"`), ix.finds(w.records...))
		})
	})
}

func TestUnfreezeOfAFullIndexerNamesTheRemedy(t *testing.T) {
	for cause, quota := range map[admin.FrozenBy]int64{admin.FrozenByQuota: 1, admin.FrozenByPercent: 0} {
		t.Run(string(cause), func(t *testing.T) {
			run(t, "indexers=1 assigners=0 frontends=0 stopped", func(w *world) {
				ix := w.machine("i1")
				ix.configureIndexer = func(c *indexer.Config) {
					c.FreezePercent = 90
					c.DiskQuotaBytes = quota
				}
				ix.start()
				if cause == admin.FrozenByPercent {
					w.do("disk i1 nearly-full")
				}
				isFrozen := func() error {
					node, err := ix.admin().Node(w.ctx)
					return expect(node.Frozen && node.FrozenBy == cause, "got %+v, %v; want frozen by %s", node, err, cause)
				}
				w.within(10*time.Second, "the indexer freezes", isFrozen)
				err := ix.admin().Unfreeze(w.ctx)
				settings := map[admin.FrozenBy]string{admin.FrozenByQuota: "--disk-quota", admin.FrozenByPercent: "--freeze-at"}
				for _, text := range []string{"the limit is 90 %", settings[cause]} {
					w.must(expect(strings.Contains(fmt.Sprint(err), text), "unfreeze: got %v, want an error with %q", err, text))
				}
				w.must(isFrozen())
			})
		})
	}
}

// A standby indexer takes over more publishers than fit in one admin request. It must continue each chain where the frozen indexer stopped,
// and must not store the older content again. A test with real processes measures the handoff of 10,000 publishers.
func TestFreezeHandsOffManyPublishers(t *testing.T) {
	const n = admin.MaxBatch + 10
	run(t, "indexers=2 replicas=1 frontends=1 stopped unobserved", func(w *world) {
		a, from, to := w.machine("a1"), w.machine("i1"), w.machine("i2")
		a.configureAssigner = func(c *assigner.Config) { c.Members[1].Standby = true }
		w.do("heal; wait 10s")
		hasAll := func(ix *machine, matches func(admin.PublisherRole) bool) error {
			time.Sleep(time.Second) // the list of publishers is long, so poll it only once a second
			roles := ix.roles()
			total := len(roles)
			wrong := len(slices.DeleteFunc(roles, matches))
			return expect(total == n && wrong == 0, "%s has %d publishers, %d of them in another state; want %d", ix, total, wrong, n)
		}
		// Announce concurrently, so that the assigner handles many announces per batch. It rereads each indexer's list of publishers after
		// every batch.
		var announces errgroup.Group
		for i := range n {
			p := w.publisher(fmt.Sprint("p", i+1))
			p.add(1)
			announces.Go(func() error { return p.announceTo(a) })
		}
		w.must(announces.Wait())
		w.within(30*time.Second, "the publishers are indexed", func() error {
			return hasAll(from, func(r admin.PublisherRole) bool { return r.Role == admin.RoleOwner && r.Height == 1 })
		})

		w.must(from.admin().Freeze(w.ctx))
		w.within(5*time.Second, "the handoff", func() error {
			return hasAll(to, func(r admin.PublisherRole) bool { return r.Role == admin.RoleOwner && r.Height == 1 })
		})
		w.within(15*time.Second, "the frozen indexer keeps only its content", func() error {
			return hasAll(from, func(r admin.PublisherRole) bool { return r.Role == admin.RoleHolder })
		})
		w.must(w.machine("f1").findsInBatches(w.records...))
		for _, r := range w.records {
			w.must(expect(!to.has(r), "the new owner has stored %s again", r.name))
		}
	})
}

// Only i1 has applied the newest advertisement, and it loses the content in a restore. i2 was frozen, and cannot fetch that
// content any more.
func TestRestoreWaitsForAnAdThatTheOtherReplicaHasSkipped(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		w.do("publish p1 2; wait 20s; snapshot i1; at a1 freeze i2; wait 5s")
		w.do("publish p1 1; wait 20s; lose-entries p1 0; crash i1; at a1 unfreeze i2; wait 1m; restore i1; wait 10s")
		w.throughout(2*time.Minute, func() error {
			return expect(w.lookUpAll(w.machine("f1")).err != nil, "the lost content is reported as not found")
		})
	})
}

func TestFrozenIndexersAreNormalOnceThePoolHasRoom(t *testing.T) {
	run(t, "indexers=2 replicas=2", func(w *world) {
		a1, i1 := w.machine("a1"), w.machine("i1")
		needs := func(want int) {
			w.t.Helper()
			w.within(time.Minute, "health asks for machines", func() error {
				got := a1.health().Needed.Count()
				return expect(got == want, "got a request for %d machines, want %d", got, want)
			})
		}
		w.do("publish p1 3; wait 10s")
		w.must(errors.Join(i1.admin().Freeze(w.ctx), w.machine("i2").admin().Freeze(w.ctx)))
		w.do("wait 10s")
		needs(2)
		w.must(errors.Join(a1.reports(health.Frozen, health.Warning), i1.reports(health.Frozen, health.Warning)))
		w.do("add")
		needs(1)
		w.do("add")
		needs(0)
		w.within(time.Minute, "nothing warns", func() error {
			return errors.Join(a1.isGreen(), i1.reports(health.Frozen, health.Info))
		})
	})
}
