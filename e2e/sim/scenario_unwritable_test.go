package sim

import "testing"

// The disk of i1 becomes read-only, so i1 cannot apply a removal. After the grace period, i3 must have a replica of the remaining content.
// Throughout the test, the background clients check that the removed content is not returned.
func TestUnwritableIndexerIsReplaced(t *testing.T) {
	run(t, "indexers=2 replicas=2", func(w *world) {
		w.do(`
			publish p1 2; wait 5s
			at a1 add i3; wait 10s
			disk i1 read-only
			withdraw p1 0; wait 6m
			publish p1 1; wait 30s`)
		w.locked(func() {
			for _, r := range w.records {
				if r.removal == nil && !w.existing("i3").has(r) {
					w.t.Errorf("after the grace period, %s is on %v, want it on i3 too", r.name, w.holders(r))
				}
			}
		})
	})
}
