package tracker

import (
	"strings"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker/trackertest"
	"github.com/signpost-index/signpost/internal/content/segment"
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
		{what: "two copies", a: "p:x5", b: "p:x5", want: map[string]bool{"a": true, "b": true, "a b": false, "c": true}},
		{what: "one copy", a: "p:x5", want: map[string]bool{"a": false, "b": true, "b c": true}},
		{what: "the other is behind", a: "p:x5", b: "p:x4", want: map[string]bool{"a": false, "b": true}},
		{what: "a holder and an owner", a: "p~x5", b: "p:x0/5,y3", want: map[string]bool{"a": false, "b": false}},
		{what: "one has all, the others a part each", a: "p~x5", b: "p:x0/5,y3", c: "p:x5,y3",
			want: map[string]bool{"a": true, "b": true, "c": true, "a b": true, "a c": false}},
		{what: "alternating segments", a: "p:x5,y0/3,z2", b: "p~y3", c: "p:x5,y3,z2",
			want: map[string]bool{"a": true, "b": true, "a b": true, "c": true, "b c": false}},
		{what: "another publisher", a: "p:x5 q:x1", b: "p:x5", want: map[string]bool{"a": false, "b": true}},
		{what: "nobody takes what is new", a: "p~x5", b: "p~x5", want: map[string]bool{"a": true, "a b": false}},
		{what: "each has read in a partition", a: "p:x5,y1", b: "p:x5,z9", want: map[string]bool{"a": false, "b": false}},
		{what: "the other has the log, but not all items", a: "p:x5", b: "p:x4/5", want: map[string]bool{"a": false, "b": true}},
		{what: "the other knows that the items are killed", a: "p~x5", b: "p:x3+4", want: map[string]bool{"a": true}},
		{what: "a holder's cursor does not show kills", a: "p~x5", b: "p~x3+4", want: map[string]bool{"a": false, "b": true}},
		{what: "the other is dropping the segment", a: "p:x5", b: "p:x5", want: map[string]bool{"a": false, "b": true},
			change: func(_, b *admin.CoveredPublisher) {
				b.Log.Segments[trackertest.Segment('x')] = segment.Holding{Applied: 5, Live: 5, Have: 5, Needs: 5, IsLeaving: true}
			}},
		{what: "it has items without names", a: "p:x5", b: "p:x5", want: map[string]bool{"a": false, "b": true},
			change: func(a, _ *admin.CoveredPublisher) { a.Log.IsUnnamed = true }},
		{what: "it could not read its log", a: "p:x0", b: "p:x5", want: map[string]bool{"a": false, "b": false},
			change: func(a, _ *admin.CoveredPublisher) { a.Unsure = true }},
		{what: "it reports no log", a: "p:x5", b: "p:x5", want: map[string]bool{"a": false, "b": false},
			change: func(a, _ *admin.CoveredPublisher) { a.Log = nil }},
		{what: "neither reports a log", a: "p:x5", b: "p:x5", want: map[string]bool{"a": false, "b": false},
			change: func(a, b *admin.CoveredPublisher) { a.Log, b.Log = nil, nil }},
		{what: "its content has been stored again", a: "p:x5", b: "p:y5", want: map[string]bool{"a": true, "b": false},
			change: func(_, b *admin.CoveredPublisher) { b.Log.Replaces = []peer.ID{"a"} }},
		{what: "the other has fetched nothing yet", a: "p~x5", b: "p:x0", want: map[string]bool{"a": false, "b": true}},
		{what: "it hides a publisher that has expired at the other", a: "p:x5 q:x1", b: "q:x1",
			change: func(a, _ *admin.CoveredPublisher) { a.Hidden = true }, want: map[string]bool{"a": true, "a b": false}},
		{what: "it hides a publisher that has returned to the other", a: "p~x5", b: "p:y5",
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
	cov := newCoverage([]Holdings{holds("a", now, "p:x5"), holds("b", now, "p:x5")}, new(Coverage), now)
	for _, c := range []struct {
		silent string
		at     time.Duration
		want   bool
	}{{"a", ConfirmedFor, true}, {"a", ConfirmedFor + 1, false}, {"foreign", 0, false}} {
		if got := cov.CompleteWithout([]string{c.silent}, now.Add(c.at)); got != c.want {
			t.Errorf("%s after %s: %v", c.silent, c.at, got)
		}
	}
	active := holds("a", now, "p:x5")
	active.Coverage.Frozen = false
	if newCoverage([]Holdings{active, holds("b", now, "p:x5")}, new(Coverage), now).CompleteWithout([]string{"a"}, now) {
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
	held := holds("a", now, "p:x5")
	held.HeldFor = time.Second
	cov := newCoverage([]Holdings{held, holds("b", now, "p:x5")}, new(Coverage), now)
	if !cov.CompleteWithout([]string{"a"}, now.Add(time.Second)) || cov.CompleteWithout([]string{"a"}, now.Add(time.Second+1)) {
		t.Error("a hold of a second is relied on for another time")
	}
}

func TestReplicasReplaceIngestingBackend(t *testing.T) {
	for _, c := range []struct {
		name    string
		a, b, c string
		change  func(a, b *Holdings)
		want    map[string]bool // maps names of unresponsive backends to whether the response is still complete
	}{
		{name: "two replicas", a: "p:x5", b: "p:x5", want: map[string]bool{"a": true, "b": true, "c": true, "a b": false}},
		{name: "one replica", a: "p:x5 q:x1", b: "p:x5", want: map[string]bool{"a": false, "b": true}},
		{name: "a replica lags", a: "p:x5", b: "p:x4", want: map[string]bool{"a": false, "b": true}},
		{name: "two failures may hide a new publisher", a: "p:x5", b: "p:x5", want: map[string]bool{"a c": false}},
		{name: "an old failure does not count", a: "p:x5", b: "p:x5", want: map[string]bool{"a c": true, "a b": false},
			change: func(a, _ *Holdings) { a.AsOf = a.AsOf.Add(-2 * time.Minute) }},
		{name: "a partition has just ended", a: "p:x5", c: "p:x5", want: map[string]bool{"a": false, "b": false},
			change: func(a, b *Holdings) {
				a.AsOf, b.AsOf = a.AsOf.Add(-40*time.Second), b.AsOf.Add(-40*time.Second)
				a.silent, b.silent = true, true
			}},
		{name: "three replicas", a: "p:x5", b: "p:x5", c: "p:x5", want: map[string]bool{"a b": true, "a b c": false},
			change: func(a, b *Holdings) { a.Coverage.Replicas, b.Coverage.Replicas = 3, 3 }},
		{name: "the pool is not replicated", a: "p:x5", b: "p:x5", want: map[string]bool{"a": false, "b": true},
			change: func(a, _ *Holdings) { a.Coverage.Replicas = 0 }},
		{name: "the other replica is frozen", a: "p:x5", b: "p:x5", want: map[string]bool{"a": false, "b": true, "b c": true},
			change: func(_, b *Holdings) { b.Coverage.Frozen = true }},
		{name: "the other replica is a holder", a: "p:x5", b: "p~x5", want: map[string]bool{"a": false, "b": true}},
		{name: "a holder and an owner form a replica", a: "p:x5,y3", b: "p~x5", c: "p:x0/5,y3", want: map[string]bool{"a": true, "b": true}},
		{name: "both have a backlog", a: "p:x5+70", b: "p:x5+70", want: map[string]bool{"a": true, "b": true}},
		{name: "one has stored more of its backlog", a: "p:x5+70,y2", b: "p:x5+70,y1", want: map[string]bool{"a": false, "b": true}},
		{name: "one has the first item of a first sync", a: "p:x1", b: "p:x0", want: map[string]bool{"a": false, "b": true}},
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
		spare, owner, frozen := replica("a", now, "p:x3"), replica("b", now, "p:x3"), replica("c", now, "p:x3")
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
		spare, frozen := replica("a", now, "p:x3"), replica("b", now, "p:x3")
		spare.Coverage.Replicas, frozen.Coverage.Replicas = 1, 1
		spare.Coverage.Releasing = releasing
		frozen.Coverage.Frozen, frozen.Coverage.HeldSeconds = true, 60
		c := newCoverage([]Holdings{spare, frozen}, new(Coverage), now)
		if got := c.CompleteWithout([]string{"b"}, now); got == releasing {
			t.Errorf("with Releasing %v: got %v without the frozen backend", releasing, got)
		}
	}
}

func TestOnlyBackendsThatMayLackAChangeAreAwaited(t *testing.T) {
	now := time.Now()
	all := []Holdings{
		replica("applied", now, "p~x2+3"), replica("behind", now, "p~x2+2"), replica("other publisher", now, "q:x1"),
		replica("no log", now, "p:x9"), replica("unwritable", now, "p~x2"),
	}
	all[3].Coverage.Publishers[0].Log = nil
	all[4].Coverage.Unwritable = true
	c := newCoverage(all, new(Coverage), now)
	for _, h := range all {
		want := h.Backend == "behind" || h.Backend == "no log"
		if got := c.Awaits(h.Backend, "p", segment.Name{Segment: trackertest.Segment('x'), N: 5}); got != want {
			t.Errorf("Awaits(%q) = %v, want %v", h.Backend, got, want)
		}
	}
}
