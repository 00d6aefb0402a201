package tracker

import (
	"strings"
	"testing"
	"time"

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
	equal := round{a: "p[..]@1", b: "p[..]@1"}
	silent := func(b *Holdings) { b.silent = true }
	restarted := func(b *Holdings) { b.process = "new" }
	walking := func(b *Holdings) { b.Coverage.Publishers[0].Walking, b.Coverage.Publishers[0].Ahead = true, 2 }
	following := func(b *Holdings) { b.Coverage.Publishers[0].Following = true }
	for name, rounds := range map[string][]round{
		"stuck": {
			equal,
			{a: "p[..]@2", b: "p[..]@1"},
			{after: wait - time.Second, a: "p[..]@2", b: "p[..]@1"},
			{after: time.Second, a: "p[..]@2", b: "p[..]@1", want: "b"},
			{a: "p[..]@3", b: "p[..]@2"},
		},
		"always one behind": {
			equal,
			{a: "p[..]@2", b: "p[..]@1"},
			{after: wait, a: "p[..]@3", b: "p[..]@2"},
			{after: wait, a: "p[..]@4", b: "p[..]@3"},
		},
		"returns": {
			equal,
			{a: "p[..]@3", b: "p[..]@1", change: silent, want: "b"},
			{a: "p[..]@3", b: "p[..]@2", want: "b"},
			{after: holdings.ReturnedFor, a: "p[..]@4", b: "p[..]@3"},
		},
		"returns, and reads newer ads first": {
			equal,
			{a: "p[..]@3", b: "p[..]@1", change: silent, want: "b"},
			{a: "p[..]@3", b: "p[..]@1", change: walking, want: "b"},
			{after: wait, a: "p[..]@3", b: "p[..]@1", change: walking, want: "b"},
			{a: "p[..]@5", b: "p[..]@5"},
		},
		"reaches only the oldest of the reports that it has missed": {
			equal,
			{a: "p[..]@2", b: "p[..]@1"},
			{after: time.Second, a: "p[..]@3", b: "p[..]@1"},
			{after: wait, a: "p[..]@3", b: "p[..]@2", want: "b"},
		},
		"reads only newer ads": {
			equal,
			{a: "p[..]@3", b: "p[..]@1", change: walking},
			{after: wait, a: "p[..]@3", b: "p[..]@1", change: walking, want: "b"},
		},
		"has taken over at a checkpoint that it has not reached": {
			equal,
			{a: "p[..]@3", b: "p[..]@3", change: following},
			{after: wait, a: "p[..]@4", b: "p[..]@4", change: following, want: "b"},
		},
		"the other misses a poll": {
			equal,
			{a: "p[..]@1", b: "p[..]@2"},
			{after: wait, a: "p[..]@1", b: "p[..]@2", change: silent},
			{a: "p[..]@1", b: "p[..]@2", want: "a"},
		},
		"rolled back between two polls": {
			{a: "p[..]@3", b: "p[..]@3"},
			{a: "p[..]@3", b: "p[..]@1", change: restarted, want: "b"},
		},
		"behind when the frontend starts": {{a: "p[..]@3", b: "p[..]@1", want: "b"}},
		"has read the chain, and still fetches entries": {
			{a: "p[..]@3", b: "p[..]@1", change: func(b *Holdings) { b.Coverage.Publishers[0].Ahead = 2 }},
		},
		"not replicated": {{a: "p[..]@3", b: "p[..]@1", change: func(b *Holdings) { b.Coverage.Replicas = 0 }, want: "b"}},
	} {
		c := new(Coverage)
		now := time.Now()
		for n, r := range rounds {
			now = now.Add(r.after)
			if n == 1 {
				now = now.Add(holdings.ReturnedFor) // all backends are new in the first round
			}
			all := []Holdings{replica("a", now, r.a), replica("b", now, r.b)}
			for i, words := range []string{r.a, r.b} {
				all[i].Coverage.Publishers[0].Mark = words
			}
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

// The backend a has read further than b, but has yet to apply some older removals, so each is stale in comparison with the other.
func TestStaleReplicaIsReplacedByAStaleOneThatHasReadFurther(t *testing.T) {
	c, now := new(Coverage), time.Now()
	for range 3 {
		now = now.Add(holdings.StaleAfter)
		a, b := replica("a", now, "p[..]@5"), replica("b", now, "p[..]@3")
		a.Coverage.Publishers[0].Mark, a.Coverage.Publishers[0].Following = "5", true
		c = newCoverage([]Holdings{a, b}, c, now)
	}
	for backend, want := range map[string]bool{"a": false, "b": true} {
		if got := c.ReplacementFor(backend, "p", 1) != nil; got != want {
			t.Errorf("%s has a replacement: got %v, want %v", backend, got, want)
		}
	}
}

// The backends a and b keep reading new advertisements, but stay behind c, which lacks their content.
func TestEqualStaleReplicasDoNotReplaceEachOther(t *testing.T) {
	c, now := new(Coverage), time.Now()
	for range 3 {
		now = now.Add(holdings.StaleAfter)
		all := []Holdings{replica("c", now, "p[8..]@9")}
		all[0].Coverage.Publishers[0].Mark = "9"
		for _, name := range []string{"a", "b"} {
			h := replica(name, now, "p[..]@3")
			h.Coverage.Publishers[0].Ahead = 1
			all = append(all, h.withPrevious(replica(name, now, "p[..]@3").sharded()))
		}
		c = newCoverage(all, c, now)
	}
	if got := c.Stale(); len(got) != 2 {
		t.Fatalf("got the stale backends %v, want a and b", got)
	}
	if c.ReplacementFor("a", "p", 1) != nil {
		t.Error("a has a replacement, want none")
	}
}
