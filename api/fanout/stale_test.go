package fanout

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/internal/coverage/holdings"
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
			{a: "p[..]@4", b: "p[..]@3"},
		},
		"returns, and reads newer ads first": {
			equal,
			{a: "p[..]@3", b: "p[..]@1", change: silent, want: "b"},
			{a: "p[..]@3", b: "p[..]@1", change: walking, want: "b"},
			{after: wait, a: "p[..]@3", b: "p[..]@1", change: walking, want: "b"},
			{a: "p[..]@5", b: "p[..]@5"},
		},
		"returns after the other has lost its disk, and catches up": {
			equal,
			{a: "p[..]@3", b: "p[..]@1", change: silent, want: "b"},
			{after: wait / 2, a: "q[..]@1", b: "p[..]@1", change: silent, want: "b"},
			{after: wait / 2, a: "q[..]@1", b: "p[..]@1", want: "b"},
			{a: "q[..]@1", b: "p[..]@3"},
		},
		"returns after the other has lost its disk, and cannot catch up": {
			equal,
			{a: "p[..]@3", b: "p[..]@1", change: silent, want: "b"},
			{a: "q[..]@1", b: "p[..]@1", want: "b"},
			{after: wait, a: "q[..]@1", b: "p[..]@1"},
		},
		"reads newer ads first, but was not away": {equal, {a: "p[..]@3", b: "p[..]@1", change: walking}},
		"the other returns with more": {
			equal,
			{a: "p[..]@1", b: "p[..]@1", change: silent},
			{a: "p[..]@1", b: "p[..]@2", want: "a"},
			{a: "p[..]@2", b: "p[..]@3"},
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
		c := new(coverage)
		now := time.Now()
		for n, r := range rounds {
			now = now.Add(r.after)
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

// TestLookupQueriesAStaleBackendThatReplacesAnother has two stale backends, of which lookups can leave out only one. Backend b is behind
// on p, and c is behind on q. Only b can confirm the results of c for q, so b must not be the one that is left out.
func TestLookupQueriesAStaleBackendThatReplacesAnother(t *testing.T) {
	const record = "q/context/metadata"
	for _, c := range []struct {
		name string
		atB  []string // the results of b; c always returns the record
		want []string
	}{
		{name: "both have the record", atB: []string{record}, want: []string{record}},
		{name: "b has removed the record"},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := New(Config{Backends: []Backend{
				{Name: "a", Finder: &actor{}}, {Name: "b", Finder: &actor{steps: c.atB}}, {Name: "c", Finder: &actor{steps: []string{record}}},
			}})
			now := time.Now()
			all := []Holdings{replica("a", now, "p[..]@1"), replica("b", now, "p[..]@1 q[..]@1"), replica("c", now, "q[..]@1")}
			qAtB, qAtC := &all[1].Coverage.Publishers[1], &all[2].Coverage.Publishers[0]
			qAtB.Publisher, qAtC.Publisher = peerNamed("q"), peerNamed("q") // the provider of the record
			all[0].Coverage.Publishers[0].Ahead, qAtB.Ahead = 1, 1
			f.SetHoldings(all)
			if got := strings.Join(f.coverage.Load().stale, " "); got != "b c" {
				t.Fatalf("got the stale backends %q, want b and c", got)
			}

			var got []string
			for r, err := range f.Find(t.Context(), mh) {
				if err != nil {
					t.Fatalf("got %v, want a complete answer", err)
				}
				got = append(got, formatResult(r))
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

// TestLookupFindsContentOfOwnersThatSeemToLag ends a partition of the machine that runs the frontend and backend a. That backend has only
// the start of the chain, but its report is the first to show the newest advertisement.
func TestLookupFindsContentOfOwnersThatSeemToLag(t *testing.T) {
	const record = "p/context/metadata"
	owner := &actor{steps: []string{record}}
	f := New(Config{Backends: []Backend{{Name: "a", Finder: &actor{}}, {Name: "b", Finder: owner}, {Name: "c", Finder: owner}}})
	for _, cutOff := range []bool{true, false} {
		now := time.Now()
		all := []Holdings{replica("a", now, "p[..x]@9"), replica("b", now, "p[..]@9"), replica("c", now, "p[..]@9")}
		for _, h := range all {
			h.Coverage.Publishers[0].Publisher = peerNamed("p") // the provider of the record
		}
		holder := &all[0].Coverage.Publishers[0]
		holder.Role, holder.EndHeight, holder.Ahead = admin.RoleHolder, 5, 1
		all[1].silent, all[2].silent = cutOff, cutOff
		f.SetHoldings(all)
	}
	var got []string
	for r, err := range f.Find(t.Context(), mh) {
		if err != nil {
			t.Fatalf("got %v, want a complete answer", err)
		}
		got = append(got, formatResult(r))
	}
	if !slices.Equal(got, []string{record}) {
		t.Errorf("got %q, want %q", got, record)
	}
}

// owning is a teller that is not frozen, and whose checkpoint changes with its height.
type owning struct{ *teller }

func (o owning) Coverage(context.Context) (admin.Coverage, error) {
	c := replica("", time.Time{}, *o.holds.Load()).Coverage
	c.Publishers[0].Mark = fmt.Sprint(c.Publishers[0].Height)
	return c, nil
}

// TestStartWaitsForANeededBackendThatLags starts a frontend while the report of b is slightly older than that of a. If only b has the
// start of the chain, lookups must not be served while b is considered stale, because they would withhold its results.
func TestStartWaitsForANeededBackendThatLags(t *testing.T) {
	for _, c := range []struct {
		a, b string
		want time.Duration
	}{
		{"p[x..]@3", "p[..]@2", holdingsEvery},
		{"p[x..]@3", "p[..]@3", 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, start := tells(c.b), time.Now()
			f := New(Config{Backends: []Backend{{"a", &actor{}, owning{tells(c.a)}}, {"b", &actor{}, owning{b}}}})
			go f.FollowHoldings(t.Context(), nil)
			synctest.Wait()
			b.holds.Store(new("p[..]@3"))
			f.AwaitHoldings(t.Context())
			if waited, stale := time.Since(start), f.coverage.Load().stale; waited != c.want || len(stale) > 0 {
				t.Errorf("a has %s, b has %s: waited %v, and %v is stale; want %v and none", c.a, c.b, waited, stale, c.want)
			}
		})
	}
}
