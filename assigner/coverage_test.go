package assigner

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/testutil/ownertest"
)

// coverage returns the complete coverage at the given time.
func (a *Assigner) coverage(now time.Time) coverageDelta {
	return a.snapshotCoverage(now).since(coverageVersion{})
}

// TestCoverageIsUnionOfMembers checks that the assigner's report of the pool's content includes the last report of each indexer, even if
// the indexer is down. An indexer that has never reported must be listed as unknown.
func TestCoverageIsUnionOfMembers(t *testing.T) {
	a := idleAssigner(t, "A", "B", "C")
	x, y, p := realID(t, 1), realID(t, 2), realID(t, 11)
	now := time.Now()
	for i, f := range []*pool.Facts{{ID: x}, {ID: y}} {
		role := roletest.WithSegments(p, admin.RoleHolder, "+")
		if i == 1 {
			role = roletest.WithSegments(p, admin.RoleOwner, "-")
		}
		f.SetRoles([]admin.PublisherRole{role})
		recordPoll(a.pool, url("admin", string(rune('A'+i))), f, nil, now)
	}
	recordPoll(a.pool, url("admin", "A"), nil, admin.ErrUnavailable, now)

	w := httptest.NewRecorder()
	a.handler().ServeHTTP(w, ownertest.NewRequest(http.MethodGet, "http://127.0.0.1"+admin.CoveragePath, nil))
	var c PoolCoverage
	if err := json.Unmarshal(w.Body.Bytes(), &c); err != nil || w.Code != http.StatusOK || len(c.Members) != 3 {
		t.Fatalf("%d %s %v", w.Code, w.Body, err)
	}
	if m := c.Members[0]; m.ID != x || m.State != pool.StateDown || !m.Known || len(m.Publishers) != 1 || !m.Publishers[0].Log.HasItems() {
		t.Errorf("one that is down: %+v", m)
	}
	if m := c.Members[1]; m.ID != y || m.State != pool.StateActive || m.Publishers[0].Role != admin.RoleOwner || m.Publishers[0].Log.HasItems() {
		t.Errorf("one that lags: %+v", m)
	}
	if m := c.Members[2]; m.Known || m.State != pool.StateUnknown || len(m.Publishers) != 0 {
		t.Errorf("one never read: %+v", m)
	}
}

// TestCoverageKnowsRestartingIndexerAtStart checks that a newly started assigner learns which indexer is restarting from the pool map, the
// snapshot of the pool that the indexers store. The indexer may be at its old address, or at a new one where it does not respond yet.
func TestCoverageKnowsRestartingIndexerAtStart(t *testing.T) {
	x, y, now := realID(t, 1), realID(t, 2), time.Now()
	facts := func(id peer.ID) *pool.Facts {
		f := &pool.Facts{ID: id}
		f.SetRoles([]admin.PublisherRole{roletest.Owner(realID(t, 11), 1)})
		return f
	}
	for _, left := range []time.Duration{time.Minute, -time.Second, 2 * admin.MaxHold} {
		held := facts(x)
		held.Frozen, held.HeldUntil, held.Node.FrozenBy = true, now.Add(left), admin.FrozenByMaintenance
		m := &admin.PoolMap{Version: 1, Members: []admin.MappedMember{held.Mapped(url("admin", "A")), facts(y).Mapped(url("admin", "B"))}}
		for _, name := range []string{"A", "new"} {
			a := idleAssigner(t, name, "B")
			recordPoll(a.pool, url("admin", "B"), facts(y), nil, now)
			recordPoll(a.pool, url("admin", name), nil, admin.ErrUnavailable, now)
			recordMap(a.pool, url("admin", "B"), m, now)
			c := a.coverage(now).Members[0]
			if spared := c.Known && c.Frozen && c.HeldSeconds == left.Seconds() && a.pool.Complete(); spared != (left == time.Minute) {
				t.Errorf("at %s, held for %v: frontends hear %+v, complete %v", name, left, c, a.pool.Complete())
			}
		}
	}
}

// TestCoverageDoesNotTreatFormerAddressAsUnknown covers an indexer that restarts at a new address, as in Kubernetes. Its old address stays
// in the member list for some seconds, and the assigner must tell frontends which indexer was there. When a standby assigner switches
// between active and passive, it rereads the pool map from every member, but must not wait for the old address.
func TestCoverageDoesNotTreatFormerAddressAsUnknown(t *testing.T) {
	x, now := realID(t, 1), time.Now()
	for _, read := range []bool{true, false} { // whether the assigner polled the old address; if not, it knows it only from a pool map
		a := idleWith(t, AnnounceConfig{StandbyFor: "http://primary.example"}, "old", "new", "B")
		recordPoll(a.pool, url("admin", "B"), &pool.Facts{ID: realID(t, 2)}, nil, now)
		recordMap(a.pool, url("admin", "B"), &admin.PoolMap{Version: 1, Members: []admin.MappedMember{(&pool.Facts{ID: x}).Mapped(url("admin", "old"))}}, now)
		if read {
			recordPoll(a.pool, url("admin", "old"), &pool.Facts{ID: x}, nil, now)
		}
		recordPoll(a.pool, url("admin", "old"), nil, admin.ErrUnavailable, now)
		later := now.Add(10 * time.Second)
		recordPoll(a.pool, url("admin", "new"), &pool.Facts{ID: x}, nil, later)
		if a.pool.Restarted(); !a.pool.Complete() {
			t.Errorf("read %v: the assigner misses a pool map of the old address", read)
		}
		if c := a.coverage(later).Members[0]; c.ID != x || !c.Known || !c.AsOf.Equal(now) || c.Frozen || len(c.Publishers) > 0 {
			t.Errorf("read %v: of the old address frontends hear %+v", read, c)
		}
		other := realID(t, 3)
		recordPoll(a.pool, url("admin", "old"), &pool.Facts{ID: other}, nil, later)
		if c := a.coverage(later).Members[0]; c.ID != other || !c.AsOf.Equal(later) {
			t.Errorf("read %v: of another indexer at the old address frontends hear %+v", read, c)
		}
	}
}

// TestCoverageDoesNotWaitForStaleDNSAddress starts an assigner while an indexer restarts. The pool map has the indexer's new address,
// but DNS still returns the old one. The assigner must not wait for the old address during the indexer's maintenance hold.
func TestCoverageDoesNotWaitForStaleDNSAddress(t *testing.T) {
	now := time.Now()
	for _, left := range []time.Duration{time.Minute, -time.Second} {
		held := &pool.Facts{ID: realID(t, 1), Frozen: true, HeldUntil: now.Add(left), Node: admin.NodeStatus{FrozenBy: admin.FrozenByMaintenance}}
		a := idleAssigner(t, "old", "B")
		recordPoll(a.pool, url("admin", "B"), &pool.Facts{ID: realID(t, 2)}, nil, now)
		recordPoll(a.pool, url("admin", "old"), nil, admin.ErrUnavailable, now)
		recordMap(a.pool, url("admin", "B"), &admin.PoolMap{Version: 1, Members: []admin.MappedMember{held.Mapped(url("admin", "new"))}}, now)
		if m, _ := a.pool.Registry.Find(url("admin", "old"), ""); m.Awaited != (left < 0) {
			t.Errorf("the indexer is held for %v: awaited %v", left, m.Awaited)
		}
	}
}
