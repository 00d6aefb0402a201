package tracker

import (
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/content/segment"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

func TestLagsFindStaleBackends(t *testing.T) {
	// A round describes one poll. The fields a and b are the reports of the two backends, and want names the backends that must be
	// considered stale after the poll.
	type round struct {
		after  time.Duration
		a, b   string
		change func(b *Holdings)
		want   string
	}
	const wait = holdings.StaleAfter
	equal := round{a: "p:x1", b: "p:x1"}
	silent := func(b *Holdings) { b.silent = true }
	restarted := func(b *Holdings) { b.process = "new" }
	for name, rounds := range map[string][]round{
		"stuck": {
			equal,
			{a: "p:x2", b: "p:x1"},
			{after: wait - time.Second, a: "p:x2", b: "p:x1"},
			{after: time.Second, a: "p:x2", b: "p:x1", want: "b"},
			{a: "p:x3", b: "p:x2"},
		},
		"always one behind": {
			equal,
			{a: "p:x2", b: "p:x1"},
			{after: wait, a: "p:x3", b: "p:x2"},
			{after: wait, a: "p:x4", b: "p:x3"},
		},
		"returns": {
			equal,
			{a: "p:x3", b: "p:x1", change: silent, want: "b"},
			{a: "p:x3", b: "p:x2", want: "b"},
			{after: holdings.ReturnedFor, a: "p:x4", b: "p:x3"},
		},
		"reaches only the oldest of the reports that it has missed": {
			equal,
			{a: "p:x2", b: "p:x1"},
			{after: time.Second, a: "p:x3", b: "p:x1"},
			{after: wait, a: "p:x3", b: "p:x2", want: "b"},
		},
		"a holder is stuck": {
			equal,
			{a: "p:x1+1", b: "p~x1"},
			{after: wait, a: "p:x1+1", b: "p~x1", want: "b"},
		},
		"a holder has entries that no owner has": {
			equal,
			{a: "p:x1", b: "p~x1+1"},
			{after: wait, a: "p:x1", b: "p~x1+1"},
		},
		"each reads in a partition": {
			equal,
			{a: "p:x1,y1", b: "p:x1,z9"},
			{after: wait, a: "p:x1,y1", b: "p:x1,z9", want: "a b"},
		},
		"the other misses a poll": {
			equal,
			{a: "p:x1", b: "p:x2"},
			{after: wait, a: "p:x1", b: "p:x2", change: silent},
			{a: "p:x1", b: "p:x2", want: "a"},
		},
		"rolled back between two polls": {
			{a: "p:x3", b: "p:x3"},
			{a: "p:x3", b: "p:x1", change: restarted, want: "b"},
		},
		"behind when the frontend starts":     {{a: "p:x3", b: "p:x1", want: "b"}},
		"has the log, and still copies items": {{a: "p:x3", b: "p:x1/3"}},
		"not replicated":                      {{a: "p:x3", b: "p:x1", change: func(b *Holdings) { b.Coverage.Replicas = 0 }, want: "b"}},
	} {
		c := new(Coverage)
		now := time.Now()
		for n, r := range rounds {
			now = now.Add(r.after)
			if n == 1 {
				now = now.Add(holdings.ReturnedFor) // all backends are new in the first round
			}
			all := []Holdings{replica("a", now, r.a), replica("b", now, r.b)}
			if r.change != nil {
				r.change(&all[1])
			}
			c = newCoverage(all, c, now)
			if got := strings.Join(c.stale, " "); got != r.want {
				t.Errorf("%s, round %d: got the stale backends %q, want %q", name, n, got, r.want)
			}
		}
	}
}

// The backend a has more items than b, but misses a removal that b has read, so each is stale in comparison with the other.
func TestStaleReplicaIsReplacedByAStaleOneThatHasItsContent(t *testing.T) {
	c, now := new(Coverage), time.Now()
	for range 3 {
		now = now.Add(holdings.StaleAfter)
		a, b := replica("a", now, "p:x5"), replica("b", now, "p:x3,y0+1")
		c = newCoverage([]Holdings{a, b}, c, now)
	}
	for backend, want := range map[string]bool{"a": false, "b": true} {
		if got := c.Distrusted(backend, segment.LogOf("p")) != nil; got != want {
			t.Errorf("%s is distrusted: got %v, want %v", backend, got, want)
		}
	}
}

// The backends a and b keep applying new entries, but stay behind c, which lacks their content.
func TestEqualStaleReplicasDoNotReplaceEachOther(t *testing.T) {
	c, now := new(Coverage), time.Now()
	for range 3 {
		now = now.Add(holdings.StaleAfter)
		all := []Holdings{replica("c", now, "p:x0/3+6")}
		for _, name := range []string{"a", "b"} {
			h := replica(name, now, "p:x3+1")
			all = append(all, h.withPrevious(replica(name, now, "p:x3").sharded()))
		}
		c = newCoverage(all, c, now)
	}
	if got := c.Stale(); len(got) != 2 {
		t.Fatalf("got the stale backends %v, want a and b", got)
	}
	if c.Distrusted("a", segment.LogOf("p")) != nil {
		t.Error("a is distrusted, want its results to be used")
	}
}
