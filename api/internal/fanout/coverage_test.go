package fanout

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/signpost-index/signpost/api/internal/fanout/internal/tracker/trackertest"
	"github.com/signpost-index/signpost/internal/replicas/holdings"
)

// holds returns the report of a frozen backend. See trackertest.Frozen for the format of words.
func holds(backend string, at time.Time, words string) Holdings {
	return Holdings{Backend: backend, AsOf: at, Coverage: trackertest.Frozen(backend, words)}
}

// replica is like holds, for a backend that is not frozen and belongs to a pool with two replicas.
func replica(backend string, at time.Time, words string) Holdings {
	return Holdings{Backend: backend, AsOf: at, Coverage: trackertest.Replica(backend, words)}
}

// TestCoverageOfHeldBackendLastsUntilHoldEnds uses a backend that is under a maintenance hold (a temporary freeze for a planned restart).
// Its report of its content must stay valid until the hold ends, even if the backend is unreachable and an ordinary report would have
// expired. Receiving the same report again must not extend the hold.
func TestCoverageOfHeldBackendLastsUntilHoldEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		backends, _ := dials("a", "b")
		f := New(Config{Backends: backends})
		a := holds("a", time.Now(), "p:x5")
		a.HeldFor = 40 * time.Second
		for range 4 {
			f.SetHoldings([]Holdings{a, holds("b", time.Now(), "p:x6")})
			if !f.coverage.Load().CompleteWithout([]string{"a"}, time.Now()) {
				t.Errorf("it is needed %v after it said that it is held", time.Since(a.AsOf))
			}
			if f.coverage.Load().CompleteWithout([]string{"a", "b"}, time.Now()) {
				t.Error("nobody is needed")
			}
			time.Sleep(10*time.Second + 1)
		}
		if f.coverage.Load().CompleteWithout([]string{"a"}, time.Now()) {
			t.Error("it is not needed although it may take content again")
		}
		f.SetHoldings([]Holdings{a, holds("b", time.Now(), "p:x6")})
		if f.coverage.Load().CompleteWithout([]string{"a"}, time.Now()) {
			t.Error("what it said long ago stands")
		}
		a.AsOf, a.Coverage.Frozen = time.Now(), false
		f.SetHoldings([]Holdings{a, holds("b", time.Now(), "p:x6")})
		if f.coverage.Load().CompleteWithout([]string{"a"}, time.Now()) {
			t.Error("one that is not frozen is not needed")
		}
	})
}

// TestCoverageIgnoresUnqueriedBackends checks that a backend cannot substitute for another if it has left the pool, was
// never in the pool, or has not reported for a long time.
func TestCoverageIgnoresUnqueriedBackends(t *testing.T) {
	now := time.Now()
	without := func(f *Finder, silent string) bool { return f.coverage.Load().CompleteWithout([]string{silent}, now) }
	backends, _ := dials("a", "b")
	all := []Holdings{holds("a", now, "p:x5"), holds("b", now, "p:x5"), holds("c", now, "p:x5")}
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
	f.SetHoldings([]Holdings{all[0], holds("b", now.Add(-ConfirmedFor-time.Second), "p:x5")})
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
		f.SetHoldings([]Holdings{holds("a", time.Now(), "p:x5"), holds("b", time.Now(), "p:x5"), holds("c", time.Now(), "q:x5")})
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

// TestCoverageFollowsIndexerToNewAddress checks that an indexer's old address no longer counts as missing once the
// indexer has responded at its new one.
func TestCoverageFollowsIndexerToNewAddress(t *testing.T) {
	now := time.Now()
	backends, _ := dials("old", "b", "new")
	f := New(Config{Backends: backends[:2]})
	old, b, moved := holds("old", now.Add(-holdings.PollEvery), "p:x5"), holds("b", now, "q:x5"), holds("new", now, "p:x5")
	moved.Coverage.ID, moved.Coverage.Frozen = old.Coverage.ID, false
	dispensable := func(silent ...string) bool { return f.coverage.Load().CompleteWithout(silent, now) }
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
	moved = holds("new", old.AsOf.Add(time.Second), "q:x5")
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
	f.SetHoldings([]Holdings{holds("a", now, "p:x5"), holds("b", now, "p:x5")})
	f.SetBackends(backends)
	if c := f.coverage.Load(); !c.CompleteWithout([]string{"a"}, now) || c.CompleteWithout([]string{"a", "c"}, now) {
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
		a := holds("a", time.Now(), "p:x5")
		f.SetHoldings([]Holdings{a, holds("b", time.Now(), "p:x5")})
		f.SetBackends(append(backends, Backend{"new", &actor{}, inDNS{}}, Backend{"added", &actor{}, nil}))
		without := func(names ...string) bool { return f.coverage.Load().CompleteWithout(names, time.Now()) }
		if without("new") {
			t.Error("done without although no indexer restarts")
		}
		a.HeldFor = 8 * time.Second
		f.SetHoldings([]Holdings{a, holds("b", time.Now(), "p:x5")})
		if !without("a", "new") || without("mute") || without("added") || without("a", "b", "new") {
			t.Error("wrong while an indexer restarts")
		}
		if time.Sleep(9 * time.Second); without("new") {
			t.Error("done without after the hold")
		}
	})
}
