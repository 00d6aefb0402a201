package assigner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/replicas/judge"
	"github.com/signpost-index/signpost/internal/replicas/placement"
)

// TestLostIndexerIsNotReplacedByEmptyDisk covers an indexer that is replaced by an empty one at the same address. The original indexer
// counts as lost until other indexers have its content, or until an operator removes it.
func TestLostIndexerIsNotReplacedByEmptyDisk(t *testing.T) {
	ot := newOperatorTest(t, Operating{})
	sees := func(name string, id peer.ID, roles ...admin.PublisherRole) {
		f := &pool.Facts{ID: id}
		f.SetRoles(roles)
		recordPoll(ot.pool, url("admin", name), f, nil, time.Now())
	}
	whole := roletest.Owner(ot.p, 1)
	lost := func() *CoveredMember {
		all := ot.coverage(time.Now()).Members
		i := slices.IndexFunc(all, func(m memberDelta) bool { return m.ID == ot.x.id })
		if i < 0 {
			return nil
		}
		return &all[i].CoveredMember
	}
	sees("x", ot.x.id, whole)
	sees("x", realID(t, 77)) // the same address, with an empty disk
	if m := lost(); m == nil || m.State != pool.StateLost || m.Find == url("find", "x") || len(m.Publishers) != 1 || m.HeldSeconds == 0 {
		t.Fatalf("frontends hear of %+v", m)
	}
	if s := ot.explain(ot.p).Standing.State; s != judge.Silent {
		t.Errorf("the publisher is %s, but clients do not find its content", s)
	}
	ot.pool.Lost.DropReplaced(time.Now())
	if err := ot.SetPool(ot.cfg.Members); err != nil || lost() == nil {
		t.Errorf("forgotten before others have what it had (%v)", err)
	}
	sees("z", realID(t, 78))
	m := nextMap(ot.pool, time.Now())
	later := newOperatorTest(t, Operating{})
	later.pool.SetMembers(nil, time.Now())
	if err := later.SetPool(later.cfg.Members); err != nil { // adds the members again, so that none of them counts as polled
		t.Fatal(err)
	}
	recordMap(later.pool, url("admin", "y"), &m, time.Now())
	if _, ok := later.pool.Registry.Find("", ot.x.id); !ok {
		t.Error("the next assigner does not know of it from the pool map")
	}
	if _, err := later.client.RemoveAcceptingLoss(t.Context(), ot.x.id.String(), false, intents.Wish{}); err != nil {
		t.Errorf("an operator cannot give it up: %v", err)
	}
	if _, ok := later.pool.Registry.Find("", ot.x.id); ok {
		t.Error("removed, and still there")
	}
	sees("y", ot.y.id, whole)
	ot.pool.Lost.DropReplaced(time.Now())
	if lost() != nil {
		t.Error("it is missed although another indexer has what it had")
	}
}

// TestLostSegmentIsMissing removes an indexer that has a segment that no other has, such as an import. That content counts as missing until
// another indexer has it, even if that one is at the same checkpoint. Pool maps must record the segments too.
func TestLostSegmentIsMissing(t *testing.T) {
	rt := newRemovedTest(t)
	sees := func(name string, id peer.ID, items string) {
		f := &pool.Facts{ID: id}
		f.SetRoles([]admin.PublisherRole{roletest.WithSegments(rt.p, admin.RoleOwner, items)})
		recordPoll(rt.pool, url("admin", name), f, nil, time.Now())
	}
	sees("x", rt.x.id, "++")
	before := nextMap(rt.pool, time.Now())
	if err := rt.SetPool(rt.without("x")); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		items string
		want  judge.State
	}{{"--", judge.Silent}, {"-+", judge.Silent}, {"++", judge.Indexed}} {
		sees("y", rt.y.id, c.items)
		rt.pool.Lost.DropReplaced(time.Now())
		if _, missed := rt.pool.Registry.Find("", rt.x.id); rt.standing() != c.want || missed != (c.want != judge.Indexed) {
			t.Errorf("another indexer has %q: the publisher is %s, want %s; missed %v", c.items, rt.standing(), c.want, missed)
		}
	}
	if f := pool.FactsOf(before.Members[0]); len(f.Roles[0].Log.Segments) != 2 {
		t.Errorf("the pool map has %+v", f.Roles[0])
	}
}

// TestLostOwnerMayHaveIngestedSinceLastPoll removes an owner that had no content at its last poll, but may have ingested some since.
// It counts as replaced only once another indexer owns the publisher.
func TestLostOwnerMayHaveIngestedSinceLastPoll(t *testing.T) {
	rt := newRemovedTest(t)
	sees := func(name string, id peer.ID, role admin.PublisherRole) {
		f := &pool.Facts{ID: id}
		f.SetRoles([]admin.PublisherRole{role})
		recordPoll(rt.pool, url("admin", name), f, nil, time.Now())
	}
	sees("x", rt.x.id, roletest.WithSegments(rt.p, admin.RoleOwner, "-"))
	sees("y", rt.y.id, roletest.WithSegments(rt.p, admin.RoleHolder, "+"))
	if err := rt.SetPool(rt.without("x")); err != nil {
		t.Fatal(err)
	}
	rt.pool.Lost.DropReplaced(time.Now())
	if _, missed := rt.pool.Registry.Find("", rt.x.id); !missed {
		t.Error("forgotten while no indexer takes what comes next")
	}
	sees("y", rt.y.id, roletest.Owner(rt.p, 1))
	rt.pool.Lost.DropReplaced(time.Now())
	if _, missed := rt.pool.Registry.Find("", rt.x.id); missed {
		t.Error("missed although another indexer has all, and takes what comes next")
	}
}

// TestLostContentOfRestoredIndexerIsMissing restores an indexer from a snapshot. A publisher that was assigned to the indexer after
// the snapshot counts as missing. A publisher that the indexer was told to release does not. The indexer may return at another
// address, as in Kubernetes.
func TestLostContentOfRestoredIndexerIsMissing(t *testing.T) {
	for _, back := range []string{"x", "z"} {
		t.Run("at "+back, func(t *testing.T) { whatARestoredIndexerForgotIsMissed(t, back) })
	}
}

func whatARestoredIndexerForgotIsMissed(t *testing.T, back string) {
	ot := newOperatorTest(t, Operating{})
	newer, released := realID(t, 12), realID(t, 13)
	role := func(id peer.ID) admin.PublisherRole {
		return roletest.Owner(id, 1)
	}
	sees := func(name string, started time.Time, roles ...admin.PublisherRole) {
		f := &pool.Facts{ID: ot.x.id, Node: admin.NodeStatus{Started: started}}
		f.SetRoles(roles)
		recordPoll(ot.pool, url("admin", name), f, nil, time.Now())
	}
	began := time.Now()
	sees("x", began, role(ot.p), role(newer), role(released))
	release := plan.Decision{Steps: []plan.Step{{Kind: plan.Release, Publisher: released, Indexer: ot.x.id, Why: plan.ReasonStale}}}
	release.Pool = new(placement.Pool)
	ot.pool.Planner.Dispatch(release, time.Now())
	recordPoll(ot.pool, url("admin", "x"), nil, admin.ErrUnavailable, time.Now())
	sees(back, began.Add(time.Minute), role(ot.p))
	for id, want := range map[peer.ID]judge.State{ot.p: judge.Indexed, newer: judge.Silent, released: judge.Unknown} {
		if s := ot.explain(id).Standing.State; s != want {
			t.Errorf("%s is %s, want %s", id, s, want)
		}
	}
}

// removedTest is a pool whose indexer x is down. Only x has the publisher p.
type removedTest struct{ *operatorTest }

func newRemovedTest(t *testing.T) *removedTest {
	rt := &removedTest{newOperatorTest(t, Operating{})}
	rt.sees("x", rt.x.id, 2)
	rt.sees("y", rt.y.id, 0)
	rt.sees("z", realID(t, 3), 0)
	recordPoll(rt.pool, url("admin", "x"), nil, admin.ErrUnavailable, time.Now().Add(-time.Hour))
	return rt
}

// sees simulates a poll of an indexer that owns p with the given number of ads. If ads is 0, the indexer has no roles.
func (rt *removedTest) sees(name string, id peer.ID, ads uint64) {
	f := &pool.Facts{ID: id}
	if ads > 0 {
		f.SetRoles([]admin.PublisherRole{roletest.Owner(rt.p, ads)})
	}
	recordPoll(rt.pool, url("admin", name), f, nil, time.Now())
}

func (rt *removedTest) standing() judge.State { return rt.explain(rt.p).Standing.State }

func (rt *removedTest) without(name string) []admin.PoolMember {
	return slices.DeleteFunc(slices.Clone(rt.cfg.Members), func(m admin.PoolMember) bool { return m.Admin == url("admin", name) })
}

// TestRemovedIndexerContentIsMissing removes an indexer that is down. Its content must count as missing until other indexers have it, or
// until an operator accepts the loss by removing the indexer a second time.
func TestRemovedIndexerContentIsMissing(t *testing.T) {
	rt := newRemovedTest(t)
	for _, step := range []struct {
		remove func(context.Context, string, bool, intents.Wish) (control.Done, error)
		err    error
		want   judge.State
	}{
		{rt.client.Remove, nil, judge.Silent},
		{rt.client.Remove, admin.ErrRefused, judge.Silent}, // a retry gives nothing up
		{rt.client.RemoveAcceptingLoss, nil, judge.Waiting},
	} {
		want := step.want
		if _, err := step.remove(t.Context(), rt.x.id.String(), false, intents.Wish{}); !errors.Is(err, step.err) {
			t.Fatalf("got %v, want %v", err, step.err)
		}
		if s := rt.standing(); s != want {
			t.Errorf("the publisher is %s, want %s", s, want)
		}
	}

	rt = newRemovedTest(t)
	if err := rt.SetPool(rt.without("x")); err != nil {
		t.Fatal(err)
	}
	if _, err := rt.client.Freeze(t.Context(), rt.x.id.String(), intents.Wish{}); !errors.Is(err, admin.ErrUnavailable) || !strings.Contains(err.Error(), "it is gone") {
		t.Errorf("frozen although it is gone: %v", err)
	}
	for ads, want := range []judge.State{judge.Silent, judge.Silent, judge.Indexed} {
		rt.sees("y", rt.y.id, uint64(ads))
		rt.pool.Lost.DropReplaced(time.Now())
		if _, missed := rt.pool.Registry.Find("", rt.x.id); rt.standing() != want || missed != (want == judge.Silent) {
			t.Errorf("out of the pool file, and another indexer has %d of 2 advertisements: the publisher is %s, missed %v", ads, rt.standing(), missed)
		}
	}
}

// TestRemovedPoolFileEntryContentIsMissing checks that the content of an indexer that leaves the pool file counts as missing, even if the
// indexer was up or no assigner was running.
func TestRemovedPoolFileEntryContentIsMissing(t *testing.T) {
	rt := newRemovedTest(t)
	rt.sees("x", rt.x.id, 2)
	before := nextMap(rt.pool, time.Now())
	if err := rt.SetPool(rt.without("x")); err != nil {
		t.Fatal(err)
	}
	if s := rt.standing(); s != judge.Silent {
		t.Errorf("an indexer that is up has left the file: the publisher is %s", s)
	}
	for of, want := range map[peer.ID]judge.State{before.Assigner: judge.Silent, "of another pool": judge.Waiting} {
		later := newRemovedTest(t)
		later.pool.SetMembers(nil, time.Now())
		later.pool.Lost.Drop(later.x.id, "this test begins without it")
		if err := later.SetPool(later.without("x")); err != nil {
			t.Fatal(err)
		}
		before.Assigner = of
		recordMap(later.pool, url("admin", "y"), &before, time.Now())
		later.sees("y", later.y.id, 0)
		if s := later.standing(); s != want {
			t.Errorf("left the file while no assigner ran, map of %q: the publisher is %s, want %s", of, s, want)
		}
	}
}

// TestRemovedIndexerIsForgottenIfReplicated checks that an indexer whose content is replicated is forgotten immediately, so that
// lookups are not affected.
func TestRemovedIndexerIsForgottenIfReplicated(t *testing.T) {
	rt := newRemovedTest(t)
	rt.sees("y", rt.y.id, 2)
	done, err := rt.client.Remove(t.Context(), rt.x.id.String(), false, intents.Wish{})
	if err != nil || done.Note != "other indexers take over its 1 publisher; "+control.NotKept || rt.hosts() != "y z" {
		t.Errorf("%+v, %v, pool %s", done, err, rt.hosts())
	}
}

// TestRemovedIndexerThatReturnsIsListedOnce checks that a removed indexer is listed once after it returns, at its old address or at a
// new one.
func TestRemovedIndexerThatReturnsIsListedOnce(t *testing.T) {
	for _, name := range []string{"x", "elsewhere"} {
		rt := newRemovedTest(t)
		if _, err := rt.client.Remove(t.Context(), rt.x.id.String(), false, intents.Wish{}); err != nil {
			t.Fatal(err)
		}
		l := poolLine(t, fmt.Sprintf("find=%s ingest=%s admin=%s", url("find", name), url("ingest", name), url("admin", name)))
		if _, err := rt.client.Add(t.Context(), l, intents.Wish{}); err != nil {
			t.Fatal(err)
		}
		rt.sees(name, rt.x.id, 2)
		if err := rt.controller.Roster.Update(); err != nil {
			t.Fatal(err)
		}
		m, ok := rt.pool.Registry.Find("", rt.x.id)
		if !ok || !m.Up || m.LostDisk || len(rt.pool.Registry.Members(time.Now())) != 3 || rt.standing() != judge.Indexed {
			t.Errorf("%s: %+v, pool %s, the publisher is %s", name, m, rt.hosts(), rt.standing())
		}
	}
}
