package pool

import (
	"context"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/cluster/poolmap"
	"github.com/signpost-index/signpost/internal/content/changetrack"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
	"github.com/signpost-index/signpost/internal/testutil/slowtest"
)

// deltaIndexer is a fake indexer that supports incremental updates. It reports only the publishers whose state has changed since the
// previous poll, and accepts patches of the pool map.
type deltaIndexer struct {
	Client
	node         admin.NodeStatus
	down         bool
	roles        *changetrack.Table[admin.PublisherRole]
	base, stored admin.PoolMap
	maps         int // number of complete pool maps, as opposed to patches, that the indexer has received
}

func (ix *deltaIndexer) Node(context.Context) (admin.NodeStatus, error) {
	if ix.down {
		return admin.NodeStatus{}, admin.ErrUnavailable
	}
	ix.node.PoolMapVersion = ix.stored.Version
	return ix.node, nil
}

func (ix *deltaIndexer) Roles(ctx context.Context, _ string) (*admin.Roles, error) {
	roles, err := ix.RolesSince(ctx, "")
	return &roles, err
}

func (ix *deltaIndexer) RolesSince(_ context.Context, cursor string) (admin.Roles, error) {
	d := ix.roles.Page(cursor, math.MaxInt)
	return admin.Roles{Version: "1", Publishers: d.Entries, Cursor: d.Cursor, Since: d.Since, Removed: d.Removed}, nil
}

func (*deltaIndexer) CoverageSince(context.Context, string) (admin.Coverage, error) {
	return admin.Coverage{}, admin.ErrNotSupported
}

func (*deltaIndexer) Preferred(context.Context) ([]peer.ID, error) { return nil, nil }

func (ix *deltaIndexer) PoolMap(context.Context) (admin.PoolMap, error) { return ix.stored, nil }

func (ix *deltaIndexer) SetPoolMap(_ context.Context, m admin.PoolMap) error {
	ix.base, ix.stored = m, m
	ix.maps++
	return nil
}

func (ix *deltaIndexer) PatchPoolMap(_ context.Context, base uint64, patch admin.PoolMap) error {
	if base != ix.base.Version {
		return admin.ErrNotFound
	}
	ix.stored = poolmap.Patch(ix.base, patch)
	return nil
}

// roleAt returns the report of an indexer that owns the publisher, and has its complete chain up to the given height.
func roleAt(publisher peer.ID, height uint64) *admin.PublisherRole {
	role := roletest.Owner(publisher, height)
	role.Log.Open = roletest.Segment(1)
	return &role
}

// newDeltaPool returns a pool of three indexers. Publisher n is on the indexers n%3 and (n+1)%3.
func newDeltaPool(publishers int) (p *Pool, indexers []*deltaIndexer) {
	p = newPool()
	p.cfg.Replication, p.cfg.CallTimeout, p.cfg.Grace, p.MapReader.mapMerged = 2, time.Minute, time.Hour, true
	p.cfg.Active = func() (bool, <-chan struct{}) { return true, nil }
	p.cfg.OnAssigned = func(*Member, peer.ID) {}
	var members []Connected
	for i := range 3 {
		ix := &deltaIndexer{node: admin.NodeStatus{ID: peer.ID(fmt.Sprint("indexer ", i)), Replicas: 2, SegmentRoom: -1}}
		ix.roles = changetrack.NewTable[admin.PublisherRole]()
		for n := range publishers {
			if id := peer.ID(fmt.Sprint(n)); n%3 == i || (n+1)%3 == i {
				ix.roles.Set(id, roleAt(id, 1))
			}
		}
		indexers = append(indexers, ix)
		members = append(members, Connected{admin.PoolMember{Admin: fmt.Sprint("http://", i)}, ix})
	}
	p.SetMembers(members, time.Now())
	return p, indexers
}

// TestIncrementalResultsEqualFreshOnes makes random changes to what the indexers report about their publishers. Everything that the
// assigner derives from incremental reports must equal what it would derive from complete reports.
func TestIncrementalResultsEqualFreshOnes(t *testing.T) {
	const publishers = 30
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	p, indexers := newDeltaPool(publishers)
	var watches map[peer.ID]*replicationWatch
	var compared []Seen
	var mapped uint64
	undo, skipped, patched := func() {}, 0, 0
	steps := slowtest.Size(250, 1000)
	for step := range steps {
		if step%4 == 0 {
			undo()
			undo = disturb(rng, indexers, rng.IntN(publishers))
		}
		for range rng.IntN(3) {
			n := rng.IntN(publishers / 10)
			ix, id := indexers[(n+rng.IntN(2))%3], peer.ID(fmt.Sprint(n))
			ix.roles.Set(id, roleAt(id, uint64(1+step/10)))
		}
		pollAll(t.Context(), p)
		now := time.Now()
		members := p.Registry.Members(now)
		for i, m := range members {
			var want Facts
			want.SetRoles(indexers[i].roles.Page("", math.MaxInt).Entries)
			if m.Up && !reflect.DeepEqual(want.roleSet, m.Facts.roleSet) {
				diff := cmp.Diff(want.roleSet, m.Facts.roleSet, cmp.AllowUnexported(roleSet{}))
				t.Fatalf("step %d: the roles of %s differ (-want +got):\n%s", step, m.Admin, diff)
			}
		}

		earlier := compared
		watches, compared = watchReplication(watches, compared, members, now), members
		stored := rolesByPublisher(members)
		for i, m := range members {
			w := *watches[m.ID()]
			if got, want := slices.Sorted(maps.Keys(w.missing)), stored.missing(m.Facts); !slices.Equal(got, want) {
				t.Fatalf("step %d: the others lack %q of %s, want %q", step, got, m.Admin, want)
			}
			if earlier != nil {
				w.target = earlier[i].Facts
			}
			if got, want := w.reachedTarget(members, m.Facts), len(stored.missing(w.target)) == 0; got != want {
				t.Fatalf("step %d: the others have the previous content of %s: got %v, want %v", step, m.Admin, got, want)
			}
		}

		v := p.Planner.Peek(now)
		v.Moves = 0
		if d := plan.Decide(v); p.Planner.isSettled(now) {
			skipped++
			if !isEmpty(v, d) {
				t.Fatalf("step %d: the pool skips the plan %+v", step, d)
			}
		} else {
			p.Planner.plannerInput(now)
			p.Planner.last, p.Planner.inputs.empty = d, isEmpty(v, d)
		}

		if p.Registry.Version() == mapped && p.MapWriter.refreshMap(t.Context()) {
			patched++
		} else {
			mapped = p.Registry.Version()
			p.MapWriter.DistributeMap(t.Context())
		}
		for _, ix := range indexers {
			if want := nextMap(p, now).Members; !ix.down && !reflect.DeepEqual(want, ix.stored.Members) {
				t.Fatalf("step %d: the map at %s differs (-want +got):\n%s", step, ix.node.ID, cmp.Diff(want, ix.stored.Members))
			}
		}
	}
	if skipped < steps/10 || patched < steps/10 {
		t.Errorf("the pool skipped %d plans and %d complete maps, want at least %d of each", skipped, patched, steps/10)
	}
}

// disturb makes a random change to an owner of publisher n, and returns a function that reverts it.
func disturb(rng *rand.Rand, indexers []*deltaIndexer, n int) (undo func()) {
	ix, id := indexers[n%3], peer.ID(fmt.Sprint(n))
	role, node := roleAt(id, 1), ix.node
	switch rng.IntN(16) {
	case 0:
		role = nil
	case 1:
		*role = roletest.WithSegments(id, admin.RoleHolder, "+")
	case 2:
		role = roleAt(id, 0)
		role.NeverFetched = true
	case 3:
		*role = roletest.WithSegments(id, admin.RoleOwner, "++")
	case 4:
		*role = roletest.WithSegments(id, admin.RoleOwner, "-")
	case 5:
		ix.down = true
	case 6:
		ix.node.Frozen = true
	case 7:
		ix.node.Damaged = true
	case 8:
		ix.base, ix.stored = admin.PoolMap{}, admin.PoolMap{}
	}
	ix.roles.Set(id, role)
	return func() {
		ix.down, ix.node = false, node
		ix.roles.Set(id, roleAt(id, 1))
	}
}

func TestProgressDoesNotRewriteThePoolMap(t *testing.T) {
	p, indexers := newDeltaPool(30)
	pollAll(t.Context(), p)
	p.MapWriter.DistributeMap(t.Context())
	ix := indexers[0]
	refresh := func() {
		t.Helper()
		pollAll(t.Context(), p)
		if !p.MapWriter.refreshMap(t.Context()) || ix.maps != 1 {
			t.Fatal("the assigner writes a complete map")
		}
	}
	refresh()
	if ix.stored.Version != ix.base.Version {
		t.Error("the version of an unchanged map has changed")
	}
	ix.roles.Set("0", roleAt("0", 2))
	refresh()
	if got := ix.stored.Members[0].Publishers[0].Height; got != 2 || ix.stored.Version <= ix.base.Version {
		t.Errorf("the map has the height %d and the version %d, want 2 and more than %d", got, ix.stored.Version, ix.base.Version)
	}
}
