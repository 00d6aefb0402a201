package fanout

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/admin"
)

// holds returns the Holdings of a frozen backend, that is, its report of which parts of which chains it stores. Each space-separated word
// in words has the form "p[from..to]@height", where p is a publisher. With a height, the backend is an owner of p. Without one, it only
// stores that part of the chain and ingests no new content (admin.RoleHolder). Multiple ranges of one publisher are concatenated, as in
// "p[..x][y..]".
func holds(backend string, at time.Time, words string) Holdings {
	h := Holdings{Backend: backend, AsOf: at, Coverage: admin.Coverage{ID: peer.ID(backend), Frozen: true}}
	for w := range strings.FieldsSeq(words) {
		publisher, rest, _ := strings.Cut(w, "[")
		p := admin.CoveredPublisher{Publisher: peer.ID(publisher), Role: admin.RoleHolder}
		spans, height, owner := strings.Cut(rest, "@")
		if owner {
			p.Role, p.Height = admin.RoleOwner, uint64(height[0]-'0')
		}
		for span := range strings.SplitSeq(strings.TrimSuffix(spans, "]"), "][") {
			from, to, _ := strings.Cut(span, "..")
			p.Ranges = append(p.Ranges, admin.Range{From: from, To: to})
		}
		h.Coverage.Publishers = append(h.Coverage.Publishers, p)
	}
	return h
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
		{what: "nothing", want: map[string]bool{"a b c": true}},
	} {
		t.Run(c.what, func(t *testing.T) {
			all := []Holdings{holds("a", now, c.a), holds("b", now, c.b), holds("c", now, c.c)}
			if c.change != nil {
				c.change(&all[0].Coverage.Publishers[0], &all[1].Coverage.Publishers[0])
			}
			cov := newCoverage(all, new(coverage), now)
			for words, want := range c.want {
				for range 2 { // the second call uses the cached decision
					if got := cov.completeWithout(strings.Fields(words), now); got != want {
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
	cov := newCoverage([]Holdings{holds("a", now, "p[..]@5"), holds("b", now, "p[..]@5")}, new(coverage), now)
	for _, c := range []struct {
		silent string
		at     time.Duration
		want   bool
	}{{"a", ConfirmedFor, true}, {"a", ConfirmedFor + 1, false}, {"foreign", 0, false}} {
		if got := cov.completeWithout([]string{c.silent}, now.Add(c.at)); got != c.want {
			t.Errorf("%s after %s: %v", c.silent, c.at, got)
		}
	}
	active := holds("a", now, "p[..]@5")
	active.Coverage.Frozen = false
	if newCoverage([]Holdings{active, holds("b", now, "p[..]@5")}, new(coverage), now).completeWithout([]string{"a"}, now) {
		t.Error("one that takes new content is not needed")
	}
	if newCoverage(nil, new(coverage), now).completeWithout([]string{"a"}, now) {
		t.Error("nothing is known, and somebody can be done without")
	}
}

// TestCoverageOfHeldBackendLastsUntilHoldEnds uses a backend that is under a maintenance hold (a temporary freeze for a planned restart).
// Its report of its content must stay valid until the hold ends, even if the backend is unreachable and an ordinary report would have
// expired. Receiving the same report again must not extend the hold.
func TestCoverageOfHeldBackendLastsUntilHoldEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, _ := dials("a", "b")
		f := New(Config{Backends: backends})
		a := holds("a", time.Now(), "p[..]@5")
		a.HeldFor = 40 * time.Second
		for range 4 {
			f.SetHoldings([]Holdings{a, holds("b", time.Now(), "p[..]@6")})
			if !f.coverage.Load().completeWithout([]string{"a"}, time.Now()) {
				t.Errorf("it is needed %v after it said that it is held", time.Since(a.AsOf))
			}
			if f.coverage.Load().completeWithout([]string{"a", "b"}, time.Now()) {
				t.Error("nobody is needed")
			}
			time.Sleep(10*time.Second + 1)
		}
		if f.coverage.Load().completeWithout([]string{"a"}, time.Now()) {
			t.Error("it is not needed although it may take content again")
		}
		f.SetHoldings([]Holdings{a, holds("b", time.Now(), "p[..]@6")})
		if f.coverage.Load().completeWithout([]string{"a"}, time.Now()) {
			t.Error("what it said long ago stands")
		}
		a.AsOf, a.Coverage.Frozen = time.Now(), false
		f.SetHoldings([]Holdings{a, holds("b", time.Now(), "p[..]@6")})
		if f.coverage.Load().completeWithout([]string{"a"}, time.Now()) {
			t.Error("one that is not frozen is not needed")
		}
	})
}

// TestCoverageIgnoresUnqueriedBackends checks that a backend cannot substitute for another if it has left the pool, was
// never in the pool, or has not reported for a long time.
func TestCoverageIgnoresUnqueriedBackends(t *testing.T) {
	now := time.Now()
	without := func(f *Finder, silent string) bool { return f.coverage.Load().completeWithout([]string{silent}, now) }
	backends, _ := dials("a", "b")
	all := []Holdings{holds("a", now, "p[..]@5"), holds("b", now, "p[..]@5"), holds("c", now, "p[..]@5")}
	f := New(Config{Backends: backends[:1]})
	f.SetHoldings(all)
	if without(f, "a") {
		t.Error("holdings of backends that are not asked make up for one that is")
	}
	f.SetBackends(backends)
	f.SetHoldings(all)
	if !without(f, "a") {
		t.Error("b does not make up for a")
	}
	f.SetBackends(backends[:1])
	if without(f, "a") {
		t.Error("b, which has left, makes up for a")
	}
	f.SetBackends(backends)
	f.SetHoldings([]Holdings{all[0], holds("b", now.Add(-ConfirmedFor-time.Second), "p[..]@5")})
	if without(f, "a") {
		t.Error("b, of which nobody has heard, makes up for a")
	}
}

// TestCoverageByReplicasKeepsResponseComplete checks that a hung backend does not make a response partial if other backends have replicas
// of all its content. Lookups still wait for the hung backend, because it may have gained content since its last report.
func TestCoverageByReplicasKeepsResponseComplete(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, ds := dials("a", "b", "c")
		f := New(Config{Backends: backends})
		f.SetHoldings([]Holdings{holds("a", time.Now(), "p[..]@5"), holds("b", time.Now(), "p[..]@5"), holds("c", time.Now(), "q[..]@5")})
		ds[0].set("hang")
		for n := range 20 {
			if took, missing := oneFind(t, f); len(missing) > 0 || n > tripAfter && took != time.Millisecond {
				t.Fatalf("%s, %v; want 1 ms, complete", took, missing)
			}
			synctest.Wait()
		}
		ds[1].set("fail")
		if _, missing := oneFind(t, f); strings.Join(missing, " ") != "a b" {
			t.Errorf("missing %v, want a and b", missing)
		}
		ds[1].set("wait 1ms")
		time.Sleep(ConfirmedFor)
		if _, missing := oneFind(t, f); strings.Join(missing, " ") != "a" {
			t.Errorf("missing %v, want a: nobody says any more what it holds", missing)
		}
	})
}

// TestCoverageExpiresWhenHoldEnds checks that a backend's report expires as soon as its maintenance hold ends, because the backend then
// resumes ingesting. This applies even if the report is more recent than ConfirmedFor.
func TestCoverageExpiresWhenHoldEnds(t *testing.T) {
	now := time.Now()
	held := holds("a", now, "p[..]@5")
	held.HeldFor = time.Second
	cov := newCoverage([]Holdings{held, holds("b", now, "p[..]@5")}, new(coverage), now)
	if !cov.completeWithout([]string{"a"}, now.Add(time.Second)) || cov.completeWithout([]string{"a"}, now.Add(time.Second+1)) {
		t.Error("a hold of a second is relied on for another time")
	}
}

// TestCoverageFollowsIndexerToNewAddress checks that an indexer's old address no longer counts as missing once the
// indexer has responded at its new one.
func TestCoverageFollowsIndexerToNewAddress(t *testing.T) {
	now := time.Now()
	backends, _ := dials("old", "b", "new")
	f := New(Config{Backends: backends[:2]})
	old, b, moved := holds("old", now.Add(-holdingsEvery), "p[..]@5"), holds("b", now, "q[..]@5"), holds("new", now, "p[..]@5")
	moved.Coverage.ID, moved.Coverage.Frozen = old.Coverage.ID, false
	dispensable := func(silent ...string) bool { return f.coverage.Load().completeWithout(silent, now) }
	if f.SetHoldings([]Holdings{old, b}); dispensable("old") {
		t.Error("it is not missed before")
	}
	f.SetBackends(backends)
	if f.SetHoldings([]Holdings{old, b, moved}); !dispensable("old") || dispensable("old", "new") || dispensable("old", "b") {
		t.Error("it is missed at the old address, or not at the new one")
	}
	if silent, _ := f.Silent(); strings.Join(silent, " ") != "b new" {
		t.Errorf("silent: %s", silent)
	}
	moved = holds("new", old.AsOf.Add(time.Second), "q[..]@5")
	moved.Coverage.ID = old.Coverage.ID
	if f.SetHoldings([]Holdings{old, b, moved}); dispensable("old") {
		t.Error("one of two that both answer is not missed")
	}
}

// TestCoverageSurvivesAddingBackend checks that adding a backend does not invalidate the reports of the others.
func TestCoverageSurvivesAddingBackend(t *testing.T) {
	now := time.Now()
	backends, _ := dials("a", "b", "c")
	f := New(Config{Backends: backends[:2]})
	f.SetHoldings([]Holdings{holds("a", now, "p[..]@5"), holds("b", now, "p[..]@5")})
	f.SetBackends(backends)
	if c := f.coverage.Load(); !c.completeWithout([]string{"a"}, now) || c.completeWithout([]string{"a", "c"}, now) {
		t.Error("with another backend, what the others said does not count")
	}
}

// inDNS is a Teller (the source of a backend's content reports) that marks its backend as discovered through DNS.
type inDNS struct{ Teller }

func (inDNS) FromDNS() bool { return true }

// TestCoverageAttributesNewAddressToRestartingIndexer adds an address from DNS while an indexer is restarting under a maintenance hold.
// Until the hold ends, the Finder must assume that the address belongs to that indexer, and not require a response from it. It must not
// assume this for a backend that has been unresponsive from the start.
func TestCoverageAttributesNewAddressToRestartingIndexer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends := []Backend{{"a", &actor{}, nil}, {"b", &actor{}, nil}, {"mute", &actor{}, inDNS{}}}
		f := New(Config{Backends: backends})
		a := holds("a", time.Now(), "p[..]@5")
		f.SetHoldings([]Holdings{a, holds("b", time.Now(), "p[..]@5")})
		f.SetBackends(append(backends, Backend{"new", &actor{}, inDNS{}}, Backend{"added", &actor{}, nil}))
		without := func(names ...string) bool { return f.coverage.Load().completeWithout(names, time.Now()) }
		if without("new") {
			t.Error("done without although no indexer restarts")
		}
		a.HeldFor = 8 * time.Second
		f.SetHoldings([]Holdings{a, holds("b", time.Now(), "p[..]@5")})
		if !without("a", "new") || without("mute") || without("added") || without("a", "b", "new") {
			t.Error("wrong while an indexer restarts")
		}
		if time.Sleep(9 * time.Second); without("new") {
			t.Error("done without after the hold")
		}
	})
}
