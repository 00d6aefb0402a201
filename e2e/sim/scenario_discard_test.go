package sim

import (
	"errors"
	"testing"

	"github.com/signpost-index/signpost/api/admin"
	"github.com/signpost-index/signpost/assigner"
)

// TestDiscardKeepsOneReplica discards both replicas of a dead publisher at the same time, from different machines. One command must be
// refused, and the other must fail no lookup.
func TestDiscardKeepsOneReplica(t *testing.T) {
	run(t, "serve=2 replicas=2 uncached", func(w *world) {
		w.do("publish p1 4; withdraw p1 1; settle; die p1")
		p, results := w.publisher("p1"), make(chan error)
		for _, m := range w.members() {
			operator := m.operator()
			w.ok(operator.Discard(w.ctx, p.id, m.url(adminPort), true, assigner.Wish{}))
		}
		for _, m := range w.members() {
			operator := m.operator()
			go func() {
				_, err := operator.Discard(w.ctx, p.id, m.url(adminPort), false, assigner.Wish{})
				results <- err
			}()
		}
		if first, second := <-results, <-results; !errors.Is(first, admin.ErrRefused) || second != nil {
			w.t.Errorf("got %v and %v, want a refusal and a success", first, second)
		}
		w.do("settle; probe s1; probe s2")
	})
}
