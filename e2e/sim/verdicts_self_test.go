package sim

import (
	"slices"
	"strings"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"
)

// hideAt makes an indexer's store appear to have lost the content of p1, although its report still promises that. It blocks the provider
// in the indexer's own policy, and does not tell the model.
func (w *world) hideAt(name string) {
	w.must(w.machine(name).admin().Block(w.ctx, w.publisher("p1").id))
}

// wantViolation publishes two contexts of p1 in a pool, calls sabotage, and checks that the model finds a violation with the given text.
func wantViolation(t *testing.T, pool string, want property, text string, sabotage func(*world)) {
	t.Parallel()
	s, err := parseShape(strings.Fields(pool))
	if err != nil {
		t.Fatal(err)
	}
	w := simulate(t, s, func(w *world) {
		w.do("publish p1 2; wait 20s")
		sabotage(w)
		w.do("wait 30s")
	})
	if !slices.ContainsFunc(w.violations, func(v violation) bool { return v.property == want && strings.Contains(v.text, text) }) {
		t.Errorf("got %v, want a violation of property %d with %q", w.violations, want, text)
	}
}

// TestFalseVerdictsAreFound checks that property 8 can fail, and therefore that the daemons call their observer.
func TestFalseVerdictsAreFound(t *testing.T) {
	enable := func(w *world) { w.locked(func() { w.verdicts.enabled = true }) }
	t.Run("lookup", func(t *testing.T) {
		wantViolation(t, "serve=2 replicas=2", verdictIsTrue, "would be not found if only [s1] responded", func(w *world) {
			enable(w)
			w.hideAt("s1")
		})
	})
	t.Run("drop", func(t *testing.T) {
		wantViolation(t, "indexers=2 replicas=2 frontends=0 unobserved", verdictIsTrue, "was deleted", func(w *world) {
			enable(w)
			w.hideAt("i2")
			w.do("at a1 replication p1 1")
			w.machine("i1").drain()
		})
	})
	t.Run("release", func(t *testing.T) {
		wantViolation(t, "serve=1 replicas=1 unobserved", verdictIsTrue, "was deleted", func(w *world) {
			enable(w)
			_, err := w.machine("s1").admin().Release(w.ctx, []peer.ID{w.publisher("p1").id})
			w.must(err)
		})
	})
}

// TestBrokenPromisesAreFound checks that property 13 can fail, whatever the role of the indexer.
func TestBrokenPromisesAreFound(t *testing.T) {
	for role, steps := range map[string]string{"owner": "", "holder": "at a1 add i2; at a1 freeze i1; wait 30s"} {
		t.Run(role, func(t *testing.T) {
			wantViolation(t, "indexers=1 replicas=1 frontends=0 unobserved", promisesAreKept, "promises its item", func(w *world) {
				w.tasks.Go(w.watchPromises)
				w.do(steps)
				got := w.machine("i1").roleFor(w.publisher("p1")).Role
				w.must(expect(string(got) == role, "got the role %q, want %q", got, role))
				w.hideAt("i1")
			})
		})
	}
}
