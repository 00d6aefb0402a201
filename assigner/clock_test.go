package assigner

import (
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/internal/testutil/clocktest"
)

const year = 365 * 24 * time.Hour

// heldFacts returns the polled state of an indexer that is frozen for a planned restart. The argument until is the end of this maintenance
// hold.
func heldFacts(id peer.ID, until time.Time) *pool.Facts {
	return &pool.Facts{ID: id, Frozen: true, HeldUntil: until, Node: admin.NodeStatus{FrozenBy: admin.FrozenByMaintenance}}
}

// TestTimesAreSentByTheCurrentClock checks that the assigner adjusts the timestamps that it sends after its wall clock has jumped.
// Frontends and other assigners compare those timestamps with the time at which the message was sent.
func TestTimesAreSentByTheCurrentClock(t *testing.T) {
	for _, jump := range []time.Duration{-year, -time.Minute, time.Minute, year} {
		read := time.Now()
		a := idleAssigner(t, "A")
		recordPoll(a.pool, url("admin", "A"), heldFacts(realID(t, 1), read.Add(time.Minute)), nil, read)
		recordMap(a.pool, url("admin", "A"), &admin.PoolMap{}, read)
		now := clocktest.Jump(t, read, jump).Add(20 * time.Second)

		// Round(0) drops the monotonic reading, as JSON does.
		if age := now.Sub(a.coverage(now).Members[0].AsOf.Round(0)); age != 20*time.Second {
			t.Errorf("jump by %v: the report seems %v old, want 20s", jump, age)
		}
		m := nextMap(a.pool, now)
		if left := m.Members[0].HeldUntil.Round(0).Sub(m.Time); left != 40*time.Second {
			t.Errorf("jump by %v: the pool map has a hold of %v, want 40s", jump, left)
		}
	}
}

// TestPoolMapFromFutureHasHoldIgnored uses a pool map (the assigner's snapshot of the pool, which the indexers store) whose timestamp is in
// the future. The assigner must ignore a maintenance hold in that map, because the hold may already have ended. Frontends that still relied
// on the hold would report the indexer's new content as absent.
func TestPoolMapFromFutureHasHoldIgnored(t *testing.T) {
	now := time.Now()
	written := now.Add(30 * time.Minute).Round(0)
	held := heldFacts(realID(t, 1), written.Add(time.Minute))
	a := idleAssigner(t, "A", "B")
	recordPoll(a.pool, url("admin", "B"), &pool.Facts{ID: realID(t, 2)}, nil, now)
	recordPoll(a.pool, url("admin", "A"), nil, admin.ErrUnavailable, now)
	m := &admin.PoolMap{Version: 1, Time: written, Members: []admin.MappedMember{held.Mapped(url("admin", "A"))}}
	recordMap(a.pool, url("admin", "B"), m, now)
	if c := a.coverage(now).Members[0]; c.HeldSeconds > 0 {
		t.Errorf("frontends are told of a hold of %v seconds, want none", c.HeldSeconds)
	}
}

// TestPoolMapsOutrankThoseOfAClockThatIsAhead checks that a new pool map has a higher version than every map that the indexers store.
// An indexer ignores a map with a lower version.
func TestPoolMapsOutrankThoseOfAClockThatIsAhead(t *testing.T) {
	now := time.Now()
	a := idleAssigner(t, "A")
	recordPoll(a.pool, url("admin", "A"), &pool.Facts{ID: realID(t, 1)}, nil, now)
	recordMap(a.pool, url("admin", "A"), &admin.PoolMap{}, now)

	stored := uint64(now.Add(year).UnixMilli()) // the version of a map that an assigner with a fast clock wrote during a partition
	recordPoll(a.pool, url("admin", "A"), &pool.Facts{ID: realID(t, 1), Node: admin.NodeStatus{PoolMapVersion: stored}}, nil, now)
	if got := nextMap(a.pool, now).Version; got <= stored {
		t.Errorf("the next map has version %d, want more than %d", got, stored)
	}
}
