package monitor

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/control"
	"github.com/signpost-index/signpost/assigner/internal/events"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/content/segment"
)

// TestSurvivalNeedsReportsThatFrontendsRelyOn checks when the assigner reports that the pool would survive the loss of an indexer. Each
// indexer must report all of the content that it stores, because frontends need that report to answer lookups without the indexer.
func TestSurvivalNeedsReportsThatFrontendsRelyOn(t *testing.T) {
	owner := func() pool.Seen {
		facts := &pool.Facts{Node: admin.NodeStatus{Replicas: 2}}
		facts.SetRoles([]admin.PublisherRole{roletest.Owner("p", 5)})
		return pool.Seen{Facts: facts, Up: true}
	}
	for want, change := range map[string]func(*pool.Facts){
		"the pool would survive": func(*pool.Facts) {},
		"does not run Signpost":  func(f *pool.Facts) { f.Plain = true },
		"not assigned to it":     func(f *pool.Facts) { f.Unassigned = new(admin.Unassigned) },
		"restored":               func(f *pool.Facts) { f.Node.Replicas = 0 },
	} {
		members := []pool.Seen{owner(), owner()}
		change(members[1].Facts)
		got := judgeSurvival(members, 2, intents.Requests{}, true, nil)
		if !strings.Contains(got.text, want) || got.survives != (want == "the pool would survive") {
			t.Errorf("got %+v, want %q", got, want)
		}
	}
}

func TestSurvivalOfAnEmptyPoolNeedsTwoIndexers(t *testing.T) {
	for _, missing := range []bool{false, true} {
		facts := &pool.Facts{Node: admin.NodeStatus{Replicas: 2}}
		members := []pool.Seen{{Facts: facts, Up: true}, {Facts: facts, Up: !missing, Missing: missing}}
		if got := judgeSurvival(members, 2, intents.Requests{}, true, nil); got.survives == missing {
			t.Errorf("one of two indexers is missing: %v; got %q", missing, got.text)
		}
	}
}

func TestSurvivalNeedsKnownContent(t *testing.T) {
	for name, change := range map[string]func(*admin.PublisherRole){
		"an unreadable log": func(r *admin.PublisherRole) { r.Unsure = true },
		"no log":            func(r *admin.PublisherRole) { r.Log = nil },
	} {
		members := []pool.Seen{has("a", "p"), has("b", "p")}
		members[0].Facts.Node.Replicas, members[1].Facts.Node.Replicas = 2, 2
		change(members[1].Facts.Roles[0])
		if got := judgeSurvival(members, 2, intents.Requests{}, true, nil); got.survives {
			t.Errorf("a member with %s: got %q, want a risk", name, got.text)
		}
	}
}

func TestFullPoolKnowsWhetherItHasStoredAll(t *testing.T) {
	for name, tc := range map[string]struct {
		role    admin.Role
		log     segment.Role
		pending int
		want    bool
	}{
		"an owner":                {admin.RoleOwner, segment.Owner, 0, true},
		"an owner with a backlog": {admin.RoleOwner, segment.Owner, 1, false},
		"a closed owner":          {admin.RoleHolder, segment.Owner, 0, true},
		"a holder":                {admin.RoleHolder, segment.Holder, 0, false},
	} {
		m := has("a", "p")
		r := m.Facts.Roles[0]
		r.Role, r.Log.Role, r.Pending = tc.role, tc.log, tc.pending
		if got := hasStoredAll([]pool.Seen{m}, "p"); got != tc.want {
			t.Errorf("%s: got %v, want %v", name, got, tc.want)
		}
	}
}

// TestSurvivalIsJudgedAgainWhenAMemberChanges checks that a change in a member's report invalidates the cached result. The test sets
// the cache lifetime to an hour, because very large pools cache the result for a long time.
func TestSurvivalIsJudgedAgainWhenAMemberChanges(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	requests, _ := intents.Open("") // in memory only
	happened, _ := events.Open("", "", nil, log)
	p := pool.New(pool.Config{
		Replication: 2, PollInterval: time.Second, CallTimeout: time.Second, Grace: time.Hour,
		Requests: requests, Events: happened, Metrics: pool.NewMetrics(nil), Logger: log,
		Absent: func(time.Time) int { return 0 }, Pending: func() bool { return false }, Shared: func() bool { return false },
	})
	const first, second = "http://first", "http://second"
	p.SetMembers([]pool.Connected{{PoolMember: admin.PoolMember{Admin: first}}, {PoolMember: admin.PoolMember{Admin: second}}}, time.Now())
	report := func(member string, replicas int) {
		n := p.Registry.At(member)
		seq, _, _, _ := p.Poller.StartPoll(n, time.Now())
		p.Poller.FinishPoll(n, seq, &pool.Facts{ID: peer.ID(member), Node: admin.NodeStatus{Replicas: replicas}}, nil, time.Now())
	}
	w := NewReplicaWatch(&control.Controller{Config: control.Config{Pool: p, Requests: requests}})
	w.lastSurvival.Age = time.Hour

	report(first, 2)
	for _, replicas := range []int{0, 2, 0} {
		report(second, replicas)
		if got, want := w.survival(), replicas == 2; got.survives != want {
			t.Errorf("after a member has reported %d replicas: got %q, want survival to be %v", replicas, got.text, want)
		}
	}
}
