package monitor

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner/internal/intents"
	"github.com/signpost-index/signpost/assigner/internal/pool"
	"github.com/signpost-index/signpost/assigner/internal/roletest"
	"github.com/signpost-index/signpost/internal/replicas/judge"
	"github.com/signpost-index/signpost/internal/testutil/seedtest"
)

// TestIncrementalResultsEqualFreshOnes lets two replicas progress, fall behind and catch up at random. After each step, the
// incrementally updated results must equal those computed from scratch.
func TestIncrementalResultsEqualFreshOnes(t *testing.T) {
	const publishers = 6
	rng := rand.New(rand.NewPCG(seedtest.Seed(t), 0))
	roleAt := func(n int, height uint64) admin.PublisherRole { return roletest.Owner(peer.ID(fmt.Sprint(n)), height) }
	members := make([]pool.Seen, 2)
	for i := range members {
		var roles []admin.PublisherRole
		for n := range publishers {
			roles = append(roles, roleAt(n, 1))
		}
		members[i] = pool.Seen{Up: true, Facts: &pool.Facts{ID: peer.ID(fmt.Sprint(i)), Node: admin.NodeStatus{Replicas: 2}}}
		members[i].Facts.SetRoles(roles)
	}
	set := func(i, n int, role admin.PublisherRole) {
		f := *members[i].Facts
		f.Roles = slices.Clone(f.Roles)
		f.Roles[n], members[i].Facts = &role, &f
	}
	survivalOf := func(members []pool.Seen, behind []laggard) survival {
		return judgeSurvival(members, 2, intents.Requests{}, true, behind)
	}
	var incremental survivalWatch
	var lags cursorWatch
	var summaries publisherWatch
	var denied peer.ID
	admission := func(id peer.ID) judge.Admission { return judge.Admission{Denied: id == denied} }
	now, survived := time.Now(), 0
	for step := range 5000 {
		now, members = now.Add(time.Second), slices.Clone(members)
		i, n := rng.IntN(2), rng.IntN(publishers)
		role := roleAt(n, max(members[0].Facts.Roles[n].Height, members[1].Facts.Roles[n].Height))
		switch choice := rng.IntN(100); {
		case choice < 2:
			set(i, n, roleAt(n, role.Height+1))
		case choice < 3:
			set(i, n, roleAt(n, 1))
		case choice < 4:
			role.Unsure = true
			set(i, n, role)
		case choice < 6:
			members[0].Missing = choice == 4 && !members[0].Missing
		case choice < 8:
			denied = role.Publisher
		case choice < 10:
			role.Pending = 5
			set(i, n, role)
		case choice < 40:
			set(i, n, role)
		}
		want := survivalOf(members, lags.update(members, now))
		if got := incremental.update(poolState{members: members}, now, survivalOf); got != want {
			t.Fatalf("step %d: got %+v, want %+v", step, got, want)
		}
		fresh := summarizePublishers(members, admission, func(peer.ID, string) bool { return true })
		if got := summaries.summary(poolState{members: members}, admission); !reflect.DeepEqual(got, fresh) {
			t.Fatalf("step %d: got %+v, want %+v", step, got, fresh)
		}
		if want.survives {
			survived++
		}
	}
	if survived < 500 || survived > 4500 {
		t.Errorf("the pool would survive in %d of 5000 steps, want both results to be common", survived)
	}
}
