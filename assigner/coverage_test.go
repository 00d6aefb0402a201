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
)

// TestCoverageIsThePoolsUnion: what each member said, also of one that is down, and
// which are not known at all.
func TestCoverageIsThePoolsUnion(t *testing.T) {
	a := idleAssigner(t, "A", "B", "C")
	x, y, p := realID(t, 1), realID(t, 2), realID(t, 11)
	now := time.Now()
	for i, f := range []*pool.Facts{{ID: x}, {ID: y}} {
		role := admin.PublisherRole{Publisher: p, Role: admin.RoleHolder, Ranges: []admin.Range{{To: "m"}}, Mark: "m"}
		if i == 1 {
			role.Role, role.Ranges, role.Pending = admin.RoleOwner, []admin.Range{{From: "m"}}, 2
		}
		f.SetRoles([]admin.PublisherRole{role})
		a.pool.Learn(url("admin", string(rune('A'+i))), f, nil, now)
	}
	a.pool.Learn(url("admin", "A"), nil, admin.ErrUnavailable, now)

	w := httptest.NewRecorder()
	a.handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, admin.CoveragePath, nil))
	var c PoolCoverage
	if err := json.Unmarshal(w.Body.Bytes(), &c); err != nil || w.Code != http.StatusOK || len(c.Members) != 3 {
		t.Fatalf("%d %s %v", w.Code, w.Body, err)
	}
	if m := c.Members[0]; m.ID != x || m.State != StateDown || !m.Known || len(m.Publishers) != 1 || m.Publishers[0].Ranges[0].To != "m" || m.Publishers[0].More {
		t.Errorf("one that is down: %+v", m)
	}
	if m := c.Members[1]; m.ID != y || m.State != StateActive || m.Publishers[0].Role != admin.RoleOwner || !m.Publishers[0].More {
		t.Errorf("one that lags: %+v", m)
	}
	if m := c.Members[2]; m.Known || m.State != StateUnknown || len(m.Publishers) != 0 {
		t.Errorf("one never read: %+v", m)
	}
}

// TestAnAssignerThatStartsKnowsWhoRestarts from the pool map, whether the indexer is at its old address, or
// does not answer at a new one yet.
func TestAnAssignerThatStartsKnowsWhoRestarts(t *testing.T) {
	x, y, now := realID(t, 1), realID(t, 2), time.Now()
	facts := func(id peer.ID) *pool.Facts {
		f := &pool.Facts{ID: id}
		f.SetRoles([]admin.PublisherRole{{Publisher: realID(t, 11), Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: "m", Height: 1}})
		return f
	}
	for _, left := range []time.Duration{time.Minute, -time.Second, 2 * admin.MaxHold} {
		held := facts(x)
		held.Frozen, held.HeldUntil, held.Node.FrozenBy = true, now.Add(left), admin.FrozenByMaintenance
		m := &admin.PoolMap{Version: 1, Members: []admin.MappedMember{held.Mapped(url("admin", "A")), facts(y).Mapped(url("admin", "B"))}}
		for _, name := range []string{"A", "new"} {
			a := idleAssigner(t, name, "B")
			a.pool.Learn(url("admin", "B"), facts(y), nil, now)
			a.pool.Learn(url("admin", name), nil, admin.ErrUnavailable, now)
			a.pool.LearnMap(url("admin", "B"), m, now)
			c := a.coverage(now).Members[0]
			if spared := c.Known && c.Frozen && c.HeldSeconds == left.Seconds() && a.pool.Complete(); spared != (left == time.Minute) {
				t.Errorf("at %s, held for %v: frontends hear %+v, complete %v", name, left, c, a.pool.Complete())
			}
		}
	}
}
