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
	"github.com/signpost-index/signpost/internal/coverage/branch"
)

// replica is like the function holds, but returns the report of a backend that is not frozen and belongs to a pool with two replicas.
func replica(backend string, at time.Time, words string) Holdings {
	h := holds(backend, at, words)
	h.Coverage.Frozen, h.Coverage.Replicas = false, 2
	return h
}

func TestReplicasReplaceIngestingBackend(t *testing.T) {
	first := func(h *Holdings) *admin.CoveredPublisher { return &h.Coverage.Publishers[0] }
	for _, c := range []struct {
		name    string
		a, b, c string
		change  func(a, b *Holdings)
		want    map[string]bool // maps names of unresponsive backends to whether the response is still complete
	}{
		{name: "two replicas", a: "p[..]@5", b: "p[..]@5", want: map[string]bool{"a": true, "b": true, "c": true, "a b": false}},
		{name: "one replica", a: "p[..]@5 q[..]@1", b: "p[..]@5", want: map[string]bool{"a": false, "b": true}},
		{name: "a replica lags", a: "p[..]@5", b: "p[..]@4", want: map[string]bool{"a": false, "b": true}},
		{name: "two failures may hide a new publisher", a: "p[..]@5", b: "p[..]@5", want: map[string]bool{"a c": false}},
		{name: "an old failure does not count", a: "p[..]@5", b: "p[..]@5", want: map[string]bool{"a c": true, "a b": false},
			change: func(a, _ *Holdings) { a.AsOf = a.AsOf.Add(-2 * time.Minute) }},
		{name: "a partition has just ended", a: "p[..]@5", c: "p[..]@5", want: map[string]bool{"a": false, "b": false},
			change: func(a, b *Holdings) {
				a.AsOf, b.AsOf = a.AsOf.Add(-40*time.Second), b.AsOf.Add(-40*time.Second)
				a.silent, b.silent = true, true
			}},
		{name: "three replicas", a: "p[..]@5", b: "p[..]@5", c: "p[..]@5", want: map[string]bool{"a b": true, "a b c": false},
			change: func(a, b *Holdings) { a.Coverage.Replicas, b.Coverage.Replicas = 3, 3 }},
		{name: "the pool is not replicated", a: "p[..]@5", b: "p[..]@5", want: map[string]bool{"a": false, "b": true},
			change: func(a, _ *Holdings) { a.Coverage.Replicas = 0 }},
		{name: "the other replica is frozen", a: "p[..]@5", b: "p[..]@5", want: map[string]bool{"a": false, "b": true, "b c": true},
			change: func(_, b *Holdings) { b.Coverage.Frozen = true }},
		{name: "the other replica is a holder", a: "p[..x][x..]@5", b: "p[..x]", want: map[string]bool{"a": false, "b": true}},
		{name: "a holder and an owner form a replica", a: "p[..]@5", b: "p[..x]", c: "p[x..]@5", want: map[string]bool{"a": true, "b": true}},
		{name: "both have a backlog", a: "p[..]@5", b: "p[..]@5", want: map[string]bool{"a": true, "b": true},
			change: func(a, b *Holdings) {
				first(a).More, first(a).Above, first(b).More, first(b).Above = true, 70, true, 70
			}},
		{name: "one has applied more of its backlog", a: "p[..]@5", b: "p[..]@5", want: map[string]bool{"a": false, "b": true},
			change: func(a, b *Holdings) { first(a).Above, first(b).Above = 70, 69 }},
		{name: "one has skipped advertisements", a: "p[..]@5", b: "p[..]@5", want: map[string]bool{"a": false},
			change: func(a, b *Holdings) { first(a).Above, first(b).Above, first(b).Unsure = 1, 70, true }},
		{name: "both are in their first sync", a: "p[..]@0", b: "p[..]@0", want: map[string]bool{"a": false, "b": true},
			change: func(a, _ *Holdings) { first(a).Above = 1 }},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := time.Now()
			all := []Holdings{replica("a", now, c.a), replica("b", now, c.b), replica("c", now, c.c)}
			if c.change != nil {
				c.change(&all[0], &all[1])
			}
			cov := newCoverage(all, new(coverage), now)
			for names, want := range c.want {
				if got := cov.completeWithout(strings.Fields(names), now); got != want {
					t.Errorf("dispensable(%s) = %v, want %v", names, got, want)
				}
				if cov.completeWithout(strings.Fields(names), now.Add(ConfirmedFor+1)) {
					t.Errorf("dispensable(%s) = true although polling has stalled", names)
				}
			}
		})
	}
}

// ingesting is a fake backend in a replicated pool. It reports that it is an owner of the publisher p, at a height that the test sets.
type ingesting struct {
	name   string
	height atomic.Uint64
	down   atomic.Bool
}

func (b *ingesting) Coverage(context.Context) (admin.Coverage, error) {
	if b.down.Load() {
		return admin.Coverage{}, admin.ErrUnavailable
	}
	return b.report(b.height.Load()).Coverage, nil
}

func (b *ingesting) report(height uint64) Holdings {
	h := replica(b.name, time.Now(), "p[..]@0")
	h.Coverage.Publishers[0].Height = height
	return h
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
	time.Sleep(holdingsEvery / 2)
	return f, a, b, relayed
}

func wantDispensable(t *testing.T, f *Finder, want bool, when string) {
	t.Helper()
	if got := f.coverage.Load().completeWithout([]string{"a"}, time.Now()); got != want {
		t.Errorf("%s: dispensable = %v, want %v", when, got, want)
	}
}

func TestReplicaHasOneRoundToCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a, b, _ := followTwo(t)
		for round := range uint64(5) {
			a.height.Store(round + 1)
			b.height.Store(round)
			time.Sleep(holdingsEvery)
			wantDispensable(t, f, true, "b is slightly behind")
		}
		a.down.Store(true)
		time.Sleep(holdingsEvery)
		wantDispensable(t, f, false, "b has not reached a's last report")
		b.height.Store(a.height.Load())
		time.Sleep(holdingsEvery)
		wantDispensable(t, f, true, "b has caught up")
		time.Sleep(time.Hour)
		wantDispensable(t, f, true, "an hour later")
	})
}

func TestReplicaProgressIsRelayedByAssigner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a, b, relayed := followTwo(t)
		relay := func(height uint64) {
			h := a.report(height)
			h.Rough = true
			relayed.Store(&h)
			time.Sleep(2 * holdingsEvery)
		}
		a.height.Store(5)
		b.height.Store(4)
		time.Sleep(2 * holdingsEvery)
		a.down.Store(true)
		relay(4)
		wantDispensable(t, f, false, "the assigner's progress is older than the frontend's")
		b.height.Store(5)
		relay(5)
		wantDispensable(t, f, true, "b has caught up")
		relay(9)
		wantDispensable(t, f, false, "a has continued behind the partition")
		relayed.Store(nil)
		time.Sleep(2 * holdingsEvery)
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
			b.height.Store(round)
			time.Sleep(holdingsEvery)
			wantDispensable(t, f, true, fmt.Sprint("round ", round))
		}
		a.height.Store(7)
		b.height.Store(6)
		a.down.Store(false)
		time.Sleep(holdingsEvery)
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
		time.Sleep(holdingsEvery)
		wantDispensable(t, f, false, "it has answered a lookup")
	})
}

func TestReplicaAtNewAddressReplacesCrashedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, a, b, _ := followTwo(t)
		f.SetBackends([]Backend{{"a", &actor{}, a}, {"b", &actor{}, b}, {"new", &actor{}, inDNS{&teller{err: admin.ErrUnavailable}}}})
		if f.coverage.Load().completeWithout([]string{"new"}, time.Now()) {
			t.Error("the new address is dispensable although no indexer has crashed")
		}
		a.down.Store(true)
		time.Sleep(holdingsEvery)
		if !f.coverage.Load().completeWithout([]string{"a", "new"}, time.Now()) {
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
		without := func(names ...string) bool { return f.coverage.Load().completeWithout(names, time.Now()) }
		f.SetMembers(members)
		if without(lost) {
			t.Error("the lost indexer is dispensable although its former address responds")
		}
		if !without("a", lost) {
			t.Error("before the next poll, the lost indexer and its former address count as two failures")
		}
		a.down.Store(true)
		time.Sleep(holdingsEvery)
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

// BenchmarkCoverageRound measures the CPU of one polling round without I/O, for 100,000 publishers on 100 indexers.
func BenchmarkCoverageRound(b *testing.B) {
	const indexers, publishers = 100, 100_000
	own := make(map[string]Holdings)
	var backends []Backend
	for i := range indexers {
		h := replica(fmt.Sprint("indexer-", i), time.Now().Add(time.Hour), "")
		for p := range publishers {
			if p%indexers == i || (p+1)%indexers == i {
				h.Coverage.Publishers = append(h.Coverage.Publishers, admin.CoveredPublisher{
					Publisher: peer.ID(fmt.Sprint("publisher-", p)), Role: admin.RoleOwner, Ranges: []admin.Range{{}}, Mark: fmt.Sprint(p), Height: 5,
				})
			}
		}
		own[h.Backend] = h
		backends = append(backends, Backend{h.Backend, &actor{}, witness{}})
	}
	f := New(Config{Backends: backends})
	var previous map[string]Holdings
	for b.Loop() {
		previous = f.apply(b.Context(), chooseReports(own, nil, previous, time.Now()), previous)
	}
}

// witness is a Teller that reports every advertisement it is asked about as processed.
type witness struct{ Teller }

func (witness) Progress(_ context.Context, ads []string) ([]branch.Progress, error) {
	return slices.Repeat([]branch.Progress{branch.Done}, len(ads)), nil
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
		time.Sleep(10 * holdingsEvery)

		a.down.Store(false)
		setLookups("wait 1ms")
		a.down.Store(true)
		time.Sleep(2 * holdingsEvery)
		wantDispensable(t, f, true, "after the second failure")
	})
}

func TestReportAppliesToALostIndexerThatIsKnownOnlyByItsURL(t *testing.T) {
	gone := replica("a lost indexer", time.Now(), "p[..]@5")
	gone.Backend = gone.lostName()
	members := Members{Backends: []Backend{{Name: "b", Finder: &actor{}}}, Lost: []string{strings.ToLower(gone.Coverage.ID.String())}}
	f := New(Config{})
	f.SetMembers(members)
	for other, want := range map[string]bool{"p[..]@5": true, "p[..]@4": false} {
		f.SetHoldings([]Holdings{gone, replica("b", time.Now(), other)})
		if got := f.coverage.Load().completeWithout(members.Absent(), time.Now()); got != want {
			t.Errorf("with the replica %s: complete = %v, want %v", other, got, want)
		}
	}
}
