package sim

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
)

// hasRange checks that an indexer has exactly the advertisements p.chain[from:to], and no other content of the
// publisher. If they include the head, it must be the owner and have caught up.
func (m *machine) hasRange(p *publisher, from, to int) error {
	coverage, err := m.admin().Coverage(m.w.ctx)
	i := slices.IndexFunc(coverage.Publishers, func(c admin.CoveredPublisher) bool { return c.Publisher == p.id })
	if err != nil || i < 0 {
		return fmt.Errorf("%s does not report %s: %v", m, p.name, err)
	}
	got, isOwner := coverage.Publishers[i], to == len(p.chain)
	var after, upTo string
	if from > 0 {
		after = p.chain[from-1].cid.String()
	}
	if !isOwner {
		upTo = p.chain[to-1].cid.String()
	}
	if len(got.Ranges) != 1 || got.Ranges[0].From != after || got.Ranges[0].To != upTo || (got.Role == admin.RoleOwner) != isOwner {
		return fmt.Errorf("%s reports %+v, want the range from %q to %q", m, got, after, upTo)
	}
	if isOwner && (coverage.Frozen || got.Mark != p.head().String() || len(got.Gaps) > 0 || got.More) {
		return fmt.Errorf("%s has not caught up: %+v", m, got)
	}
	for n, a := range p.chain {
		if (n < from || n >= to) && a == a.record.added && m.has(a.record) {
			return fmt.Errorf("%s has %s, which is outside its range", m, a.record.name)
		}
	}
	return nil
}

// awaitSplit waits until the first n advertisements are on one indexer, and the rest on the owner.
func (w *world) awaitSplit(p *publisher, n int, first, owner *machine) {
	w.t.Helper()
	w.within(10*time.Second, "the ranges join", func() error {
		return errors.Join(first.hasRange(p, 0, n), owner.hasRange(p, n, len(p.chain)))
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
			got, _ := other.assignment(p)
			return expect(got.Continued == frozen.id, "got %+v, want it continued from %s", got, frozen)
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

func TestUnfreezeFetchesWhatNobodyTookOver(t *testing.T) {
	run(t, "indexers=1 replicas=1", func(w *world) {
		ix, p := w.machine("i1"), w.publisher("p1")
		w.do("publish p1 2; wait 5s")
		w.must(ix.admin().Freeze(w.ctx))
		for range 5 {
			p.add(3)
		}
		p.withdraw(w.records[0])
		w.logResult("announce", p.announceTo(w.machine("a1"))) // the assigner forwards it even if it asks for a retry
		skipped := w.records[3]
		w.within(5*time.Second, "the indexer skips content", func() error {
			return ix.shows(ingestPort, "/sync/status/ad/"+skipped.added.cid.String(), `"skipped-frozen"`)
		})
		w.must(ix.answers(skipped.multihashes[0], http.StatusNotFound, nil))
		w.must(ix.admin().Unfreeze(w.ctx))
		w.awaitContent(15 * time.Second)
		w.within(5*time.Second, "it owns the whole chain", func() error { return ix.hasRange(p, 0, len(p.chain)) })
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
		w.within(5*time.Second, "the standby owns p5", func() error { return standby.hasRange(w.publisher("p5"), 0, 1) })
	})
}
