package tracker

import (
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker/trackertest"
)

// holds returns the report of a frozen backend. See trackertest.Frozen for the format of words.
func holds(backend string, at time.Time, words string) Holdings {
	return Holdings{Backend: backend, AsOf: at, Coverage: trackertest.Frozen(backend, words)}
}

// replica is like holds, for a backend that is not frozen and belongs to a pool with two replicas.
func replica(backend string, at time.Time, words string) Holdings {
	return Holdings{Backend: backend, AsOf: at, Coverage: trackertest.Replica(backend, words)}
}

// TestCoverageDecidesWhichBackendsAreRequired checks that a response without some backend is complete only if the backends that did respond
// have all of the missing backend's content.
func TestCoverageDecidesWhichBackendsAreRequired(t *testing.T) {
	now := time.Now()
	for _, c := range []struct {
		what    string
		a, b, c string
		change  func(a, b *admin.CoveredPublisher)
		want    map[string]bool // maps space-separated names of unresponsive backends to whether the response is still complete
	}{
		{what: "two copies", a: "p[..]@5", b: "p[..]@5", want: map[string]bool{"a": true, "b": true, "a b": false, "c": true}},
		{what: "one copy", a: "p[..]@5", want: map[string]bool{"a": false, "b": true, "b c": true}},
		{what: "the other is behind", a: "p[..]@5", b: "p[..]@4", want: map[string]bool{"a": false, "b": true}},
		{what: "handed off", a: "p[..x]", b: "p[x..]@5", want: map[string]bool{"a": false, "b": false}},
		{what: "one has all, the others a part each", a: "p[..x]", b: "p[x..]@5", c: "p[..]@5", want: map[string]bool{"a": true, "b": true, "c": true, "a b": true, "a c": false}},
		{what: "handed off and back", a: "p[..x][y..]@5", b: "p[x..y]", c: "p[..]@5", want: map[string]bool{"a": true, "b": true, "a b": true, "c": true, "b c": false}},
		{what: "another publisher", a: "p[..]@5 q[..]@1", b: "p[..]@5", want: map[string]bool{"a": false, "b": true}},
		{what: "nobody takes what is new", a: "p[..x]", b: "p[..x]", want: map[string]bool{"a": true, "a b": false}},
		{what: "it has ads above its mark", a: "p[..]@5", b: "p[..]@5",
			change: func(a, _ *admin.CoveredPublisher) { a.Gaps = []string{"g"} }, want: map[string]bool{"a": false, "b": true}},
		{what: "it has more than up to where it stands", a: "p[..]@5", b: "p[..]@6",
			change: func(a, _ *admin.CoveredPublisher) { a.Top = 7 }, want: map[string]bool{"a": false, "b": false}},
		{what: "the other has come so far", a: "p[..]@5", b: "p[..]@7",
			change: func(a, _ *admin.CoveredPublisher) { a.Top = 7 }, want: map[string]bool{"a": true, "b": false}},
		{what: "what the other lacks it has", a: "p[..]@5", b: "p[..]@5",
			change: func(_, b *admin.CoveredPublisher) { b.Lacks = []admin.Lack{{Indexer: "a"}} }, want: map[string]bool{"a": false, "b": true}},
		{what: "only the holder has what the publisher no longer serves", a: "p[..x]", b: "p[..]@5",
			change: func(a, _ *admin.CoveredPublisher) { a.OffChain = true }, want: map[string]bool{"a": false, "b": false}},
		{what: "both have some that the publisher no longer serves, perhaps not the same", a: "p[..]@5", b: "p[..]@5",
			change: func(a, b *admin.CoveredPublisher) { a.OffChain, b.OffChain = true, true }, want: map[string]bool{"a": false, "b": false}},
		{what: "the other has fetched nothing yet", a: "p[..x]", b: "p[..]@0", want: map[string]bool{"a": false, "b": true}},
		{what: "it hides a publisher that has expired at the other", a: "p[..]@5 q[..]@1", b: "q[..]@1",
			change: func(a, _ *admin.CoveredPublisher) { a.Hidden = true }, want: map[string]bool{"a": true, "a b": false}},
		{what: "it hides a publisher that has returned to the other", a: "p[..x]", b: "p[x..]@5",
			change: func(a, _ *admin.CoveredPublisher) { a.Hidden = true }, want: map[string]bool{"a": false, "b": false}},
		{what: "nothing", want: map[string]bool{"a b c": true}},
	} {
		t.Run(c.what, func(t *testing.T) {
			all := []Holdings{holds("a", now, c.a), holds("b", now, c.b), holds("c", now, c.c)}
			if c.change != nil {
				c.change(&all[0].Coverage.Publishers[0], &all[1].Coverage.Publishers[0])
			}
			cov := newCoverage(all, new(Coverage), now)
			for words, want := range c.want {
				for range 2 { // the second call uses the cached decision
					if got := cov.CompleteWithout(strings.Fields(words), now); got != want {
						t.Errorf("without %s: %v, want %v", words, got, want)
					}
				}
			}
		})
	}
}

// TestCoverageIgnoresStaleReports checks that a response without some backend is incomplete if that backend's last report of its content is
// more than ten seconds old, if it has never sent a report, or if it is not frozen.
func TestCoverageIgnoresStaleReports(t *testing.T) {
	now := time.Now()
	cov := newCoverage([]Holdings{holds("a", now, "p[..]@5"), holds("b", now, "p[..]@5")}, new(Coverage), now)
	for _, c := range []struct {
		silent string
		at     time.Duration
		want   bool
	}{{"a", ConfirmedFor, true}, {"a", ConfirmedFor + 1, false}, {"foreign", 0, false}} {
		if got := cov.CompleteWithout([]string{c.silent}, now.Add(c.at)); got != c.want {
			t.Errorf("%s after %s: %v", c.silent, c.at, got)
		}
	}
	active := holds("a", now, "p[..]@5")
	active.Coverage.Frozen = false
	if newCoverage([]Holdings{active, holds("b", now, "p[..]@5")}, new(Coverage), now).CompleteWithout([]string{"a"}, now) {
		t.Error("one that takes new content is not needed")
	}
	if newCoverage(nil, new(Coverage), now).CompleteWithout([]string{"a"}, now) {
		t.Error("nothing is known, and somebody can be done without")
	}
}

// TestCoverageExpiresWhenHoldEnds checks that a backend's report expires as soon as its maintenance hold ends, because the backend then
// resumes ingesting. This applies even if the report is more recent than ConfirmedFor.
func TestCoverageExpiresWhenHoldEnds(t *testing.T) {
	now := time.Now()
	held := holds("a", now, "p[..]@5")
	held.HeldFor = time.Second
	cov := newCoverage([]Holdings{held, holds("b", now, "p[..]@5")}, new(Coverage), now)
	if !cov.CompleteWithout([]string{"a"}, now.Add(time.Second)) || cov.CompleteWithout([]string{"a"}, now.Add(time.Second+1)) {
		t.Error("a hold of a second is relied on for another time")
	}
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
			cov := newCoverage(all, new(Coverage), now)
			for names, want := range c.want {
				if got := cov.CompleteWithout(strings.Fields(names), now); got != want {
					t.Errorf("dispensable(%s) = %v, want %v", names, got, want)
				}
				if cov.CompleteWithout(strings.Fields(names), now.Add(ConfirmedFor+1)) {
					t.Errorf("dispensable(%s) = true although polling has stalled", names)
				}
			}
		})
	}
}

func TestReleasingBackendDoesNotReplaceAllOtherReplicas(t *testing.T) {
	for _, releasing := range []bool{false, true} {
		now := time.Now()
		spare, owner, frozen := replica("a", now, "p[..]@3"), replica("b", now, "p[..]@3"), replica("c", now, "p[..]@3")
		spare.Coverage.Releasing = releasing
		frozen.Coverage.Frozen, frozen.Coverage.HeldSeconds = true, 60
		c := newCoverage([]Holdings{spare, owner, frozen}, new(Coverage), now)
		if got := c.CompleteWithout([]string{"b", "c"}, now); got == releasing {
			t.Errorf("with Releasing %v: got %v without both other replicas", releasing, got)
		}
		if !c.CompleteWithout([]string{"c"}, now) {
			t.Errorf("with Releasing %v: lookups need the frozen backend", releasing)
		}
		if !c.CompleteWithout([]string{"a", "c"}, now) {
			t.Errorf("with Releasing %v: lookups need the spare or the frozen backend, although the owner responds", releasing)
		}
	}
}

func TestReleasingBackendReplacesNoneInAnUnreplicatedPool(t *testing.T) {
	for _, releasing := range []bool{false, true} {
		now := time.Now()
		spare, frozen := replica("a", now, "p[..]@3"), replica("b", now, "p[..]@3")
		spare.Coverage.Replicas, frozen.Coverage.Replicas = 1, 1
		spare.Coverage.Releasing = releasing
		frozen.Coverage.Frozen, frozen.Coverage.HeldSeconds = true, 60
		c := newCoverage([]Holdings{spare, frozen}, new(Coverage), now)
		if got := c.CompleteWithout([]string{"b"}, now); got == releasing {
			t.Errorf("with Releasing %v: got %v without the frozen backend", releasing, got)
		}
	}
}
