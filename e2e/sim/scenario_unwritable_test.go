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

// An indexer whose store has failed still offers its content for copying, but cannot send it. Its replacement must copy a dead
// publisher's content from another replica instead. Each indexer fails once, because the choice of a source depends on the peer IDs.
func TestUnwritableIndexerIsNotTheOnlySourceOfACopy(t *testing.T) {
	for _, failed := range []string{"i1", "i2", "i3"} {
		t.Run(failed, func(t *testing.T) {
			run(t, "indexers=3 replicas=3 frontends=1", func(w *world) {
				w.do("publish p1 6; wait 20s; die p1; disk " + failed + " read-only; publish p2 1; wait 5s; at a1 add i4; wait 7m")
				w.locked(func() {
					if r := w.records[0]; !w.existing("i4").has(r) {
						w.t.Errorf("after the grace period, %s is on %v, want it on i4 too", r.name, w.holders(r))
					}
				})
			})
		})
	}
}
