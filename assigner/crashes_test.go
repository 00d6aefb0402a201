package assigner

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/plan"
	"github.com/signpost-index/signpost/assigner/internal/pool"
)

// TestCrashLoopingIndexerIsEventuallyLost covers an indexer that is in a crash loop but still responds most of the time. It gets no
// new publishers, and its existing publishers move after the grace period. It counts as healthy again once it has run for long enough.
func TestCrashLoopingIndexerIsEventuallyLost(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		u := newUpgradeTest(t, dir)
		defer func() { u.Close() }()
		u.tick(false)
		bad := u.nodes[0]
		view := func() (ix plan.Indexer, steps []plan.Step) {
			v := u.pool.Planner.Peek(time.Now())
			for _, x := range v.Indexers {
				if x.ID == bad.id {
					ix = x
				}
			}
			return ix, plan.Decide(v).Steps
		}
		crash := func() {
			bad.started = time.Now()
			for range 60 {
				u.tick(false)
			}
		}
		for range pool.CrashLimit - 1 {
			crash()
		}
		if ix, steps := view(); !ix.Reachable || len(steps) > 0 {
			t.Errorf("after %d restarts: %+v, %v", pool.CrashLimit-1, ix, steps)
		}
		crash()
		if ix, steps := view(); ix.Reachable || ix.Lost || len(steps) > 0 {
			t.Errorf("after %d restarts: %+v, %v", pool.CrashLimit, ix, steps)
		}
		said, _ := u.events.Find(events.Query{Limit: 100})
		if last := said[len(said)-1]; last.Indexer != bad.id || !strings.Contains(last.Text, "it has restarted 5 times within 10m") {
			t.Errorf("the last event is %+v", last)
		}
		if m, _, _ := u.members(time.Now()); m[0].State != pool.StateCrashing || !strings.Contains(m[0].Error, "5 times") {
			t.Errorf("it is shown as %+v", m[0])
		}
		if why := u.says(health.PoolNodeSilent, time.Now()); !strings.Contains(why, "is crashing") {
			t.Errorf("health says %q", why)
		}
		x := u.explain(realID(t, 12))
		if x.Places[0].State != pool.StateCrashing && x.Places[1].State != pool.StateCrashing {
			t.Errorf("explained as %+v", x.Places)
		}
		u.unheld = true
		for range 4 {
			crash()
		}
		ix, steps := view()
		var gets []peer.ID
		for _, s := range steps {
			if s.Kind == plan.Assign {
				gets = append(gets, s.Indexer)
			}
		}
		if !ix.Lost || len(gets) != 2 {
			t.Errorf("after the grace: lost %v, steps %v; want what it had at another", ix.Lost, steps)
		}
		bad.set(func() { bad.mode = isDown })
		u.tick(false)
		if ix, steps := view(); !ix.Lost || len(steps) != 2 {
			t.Errorf("between two lives, after the grace: lost %v, steps %v; want what it had at another", ix.Lost, steps)
		}
		bad.set(func() { bad.mode, bad.started = up, time.Now() })
		for range 600 + 2 {
			u.tick(false)
		}
		if ix, _ := view(); !ix.Reachable || ix.Lost {
			t.Errorf("when it has run for ten minutes: %+v", ix)
		}
	})
}
