package sim

import (
	"slices"
	"testing"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/internal/cluster/protocol"
)

// TestFalseVerdictsAreFound checks that property 8 can fail, and therefore that the daemons call their observer.
func TestFalseVerdictsAreFound(t *testing.T) {
	// The indexer's report does not show that its records are gone, so frontends keep relying on it.
	removeProvider := func(w *world) {
		w.must(w.members()[0].admin().RemoveProvider(w.ctx, w.publisher("p1").id))
	}
	releaseEverywhere := func(w *world) {
		for _, m := range w.members() {
			_, err := m.admin().Release(w.ctx, []peer.ID{w.publisher("p1").id})
			w.must(err)
		}
	}
	for name, test := range map[string]struct {
		pool     shape
		sabotage func(*world)
	}{
		"lookup":   {shape{serve: 2, replicas: 2}, removeProvider},
		"deletion": {shape{serve: 1, replicas: 1, unobserved: true}, releaseEverywhere},
	} {
		t.Run(name, func(t *testing.T) {
			if protocol.Segments && name == "lookup" {
				t.Skip("with segments, one replica refuses to delete a provider")
			}
			t.Parallel()
			w := simulate(t, test.pool, func(w *world) {
				w.do("publish p1 2; wait 20s")
				w.locked(func() { w.verdicts.enabled = true })
				test.sabotage(w)
				w.do("wait 10s")
			})
			if !slices.ContainsFunc(w.violations, func(v violation) bool { return v.property == verdictIsTrue }) {
				t.Errorf("got %v, want a violation of property %d", w.violations, verdictIsTrue)
			}
		})
	}
}
