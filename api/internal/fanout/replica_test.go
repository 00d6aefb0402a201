package fanout

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/cluster/lost"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// ingesting is a fake backend in a replicated pool. It reports that it is an owner of the publisher p, with as many items as the test sets.
type ingesting struct {
	name  string
	items atomic.Uint64
	down  atomic.Bool
}

func (b *ingesting) Coverage(context.Context) (admin.Coverage, error) {
	if b.down.Load() {
		return admin.Coverage{}, admin.ErrUnavailable
	}
	return b.report(b.items.Load()).Coverage, nil
}

func (b *ingesting) report(items uint64) Holdings {
	return replica(b.name, time.Now(), fmt.Sprint("p:x", items))
}

// followTwo returns a Finder that polls the holdings of two replicas, a and b. If the test stores a report in relayed, the Finder also
// receives that report, as if from the assigner.
func followTwo(t *testing.T) (f *Finder, a, b *ingesting, relayed *atomic.Pointer[Holdings]) {
	a, b, relayed = &ingesting{name: "a"}, &ingesting{name: "b"}, new(atomic.Pointer[Holdings])
	f = New(Config{Backends: []Backend{{"a", &actor{}, a}, {"b", &actor{}, b}}})
	go f.FollowHoldings(t.Context(), func(context.Context) []Holdings {
		if h := relayed.Load(); h != nil {
			return []Holdings{*h}
		}
		return nil
	})
	time.Sleep(holdings.PollEvery / 2)
	return f, a, b, relayed
}

func wantDispensable(t *testing.T, f *Finder, want bool, when string) {
	t.Helper()
	if got := f.coverage.Load().CompleteWithout([]string{"a"}, time.Now()); got != want {
		t.Errorf("%s: dispensable = %v, want %v", when, got, want)
	}
}

func TestReplicaHasOneRoundToCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a, b, _ := followTwo(t)
		for round := range uint64(5) {
			a.items.Store(round + 1)
			b.items.Store(round)
			time.Sleep(holdings.PollEvery)
			wantDispensable(t, f, true, "b is slightly behind")
		}
		a.down.Store(true)
		time.Sleep(holdings.PollEvery)
		wantDispensable(t, f, false, "b has not reached a's last report")
		b.items.Store(a.items.Load())
		time.Sleep(holdings.PollEvery)
		wantDispensable(t, f, true, "b has caught up")
		time.Sleep(time.Hour)
		wantDispensable(t, f, true, "an hour later")
	})
}

func TestReplicaProgressIsRelayedByAssigner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a, b, relayed := followTwo(t)
		relay := func(items uint64) {
			h := a.report(items)
			h.Rough = true
			relayed.Store(&h)
			time.Sleep(2 * holdings.PollEvery)
		}
		a.items.Store(5)
		b.items.Store(4)
		time.Sleep(2 * holdings.PollEvery)
		a.down.Store(true)
		relay(4)
		wantDispensable(t, f, false, "the assigner's progress is older than the frontend's")
		b.items.Store(5)
		relay(5)
		wantDispensable(t, f, true, "b has caught up")
		relay(9)
		wantDispensable(t, f, false, "a has continued behind the partition")
		relayed.Store(nil)
		time.Sleep(2 * holdings.PollEvery)
		wantDispensable(t, f, false, "the assigner has gone")
	})
}

func TestReplicasGetTimeToCatchUpWithUnevenReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a, b, relayed := followTwo(t)
		a.down.Store(true)
		for round := range uint64(6) {
			h := a.report(round + 1)
			h.Rough, h.AsOf = true, h.AsOf.Add(-time.Duration(round%2)*2*time.Second)
			relayed.Store(&h)
			b.items.Store(round)
			time.Sleep(holdings.PollEvery)
			wantDispensable(t, f, true, fmt.Sprint("round ", round))
		}
		a.items.Store(7)
		b.items.Store(6)
		a.down.Store(false)
		time.Sleep(holdings.PollEvery)
		wantDispensable(t, f, true, "the first own report after the partition")
	})
}

func TestReplicaThatFailsOnlyPollsIsRequired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a, _, _ := followTwo(t)
		a.down.Store(true)
		time.Sleep(2 * ConfirmedFor)
		wantDispensable(t, f, true, "it is down")
		oneFind(t, f)
		time.Sleep(holdings.PollEvery)
		wantDispensable(t, f, false, "it has answered a lookup")
	})
}

func TestReplicaAtNewAddressReplacesCrashedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a, b, _ := followTwo(t)
		f.SetBackends([]Backend{{"a", &actor{}, a}, {"b", &actor{}, b}, {"new", &actor{}, inDNS{&teller{err: admin.ErrUnavailable}}}})
		if f.coverage.Load().CompleteWithout([]string{"new"}, time.Now()) {
			t.Error("the new address is dispensable although no indexer has crashed")
		}
		a.down.Store(true)
		time.Sleep(holdings.PollEvery)
		if !f.coverage.Load().CompleteWithout([]string{"a", "new"}, time.Now()) {
			t.Error("the new address of a crashed indexer is not dispensable")
		}
	})
}

func TestReplicaLossIsNotCountedAsSecondFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a, b, _ := followTwo(t)
		members := Members{
			Backends: []Backend{{"a", &actor{}, a}, {"b", &actor{}, b}},
			Lost:     []string{peer.ID("a").String(), peer.ID("c").String()},
		}
		lost, other := members.Absent()[0], members.Absent()[1]
		without := func(names ...string) bool { return f.coverage.Load().CompleteWithout(names, time.Now()) }
		f.SetMembers(members)
		if without(lost) {
			t.Error("the lost indexer is dispensable although its former address responds")
		}
		if !without("a", lost) {
			t.Error("before the next poll, the lost indexer and its former address count as two failures")
		}
		a.down.Store(true)
		time.Sleep(holdings.PollEvery)
		if !without("a", lost) || without("a", other) {
			t.Errorf("dispensable if it is lost: %v, if another is: %v; want true, false", without("a", lost), without("a", other))
		}
	})
}

func TestLookupIsCompleteWhileBackendsChange(t *testing.T) {
	backends, ds := dials("a", "b", "c")
	ds[0].set("wait 0s")
	ds[1].set("wait 0s")
	ds[2].set("fail")
	f := New(Config{Backends: backends})
	held := holds("c", time.Now(), "")
	held.HeldFor = time.Hour
	f.SetHoldings([]Holdings{held})
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	wg.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			f.SetBackends(backends[:2+n%2])
		}
	})
	for range 2000 {
		if _, missing := oneFind(t, f); slices.Equal(missing, []string{"c"}) {
			t.Fatal("a lookup missed a backend that holds nothing")
		}
	}
}

func TestReplicaThatFailsAgainIsDispensable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a, b, _ := followTwo(t)
		setLookups := func(step string) {
			f.SetBackends([]Backend{{"a", &actor{steps: []string{step}}, a}, {"b", &actor{}, b}})
			for range 5 {
				for range f.Find(t.Context(), mh) {
				}
				synctest.Wait()
			}
		}
		a.down.Store(true)
		setLookups("fail")
		time.Sleep(10 * holdings.PollEvery)

		a.down.Store(false)
		setLookups("wait 1ms")
		a.down.Store(true)
		time.Sleep(2 * holdings.PollEvery)
		wantDispensable(t, f, true, "after the second failure")
	})
}

func TestReportAppliesToALostIndexerThatIsKnownOnlyByItsURL(t *testing.T) {
	gone := replica("a lost indexer", time.Now(), "p:x5")
	gone.Backend = lost.Of(gone.Coverage.ID).Name()
	members := Members{Backends: []Backend{{Name: "b", Finder: &actor{}}}, Lost: []string{strings.ToLower(gone.Coverage.ID.String())}}
	f := New(Config{})
	f.SetMembers(members)
	for other, want := range map[string]bool{"p:x5": true, "p:x4": false} {
		f.SetHoldings([]Holdings{gone, replica("b", time.Now(), other)})
		if got := f.coverage.Load().CompleteWithout(members.Absent(), time.Now()); got != want {
			t.Errorf("with the replica %s: complete = %v, want %v", other, got, want)
		}
	}
}
