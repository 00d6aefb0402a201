package sim

import (
	"slices"
	"testing"
	"time"
)

// A frozen owner cannot reach the publisher, and merges from a replica that never had the newer content. The merge cannot tell which of
// that content has been removed, so the owner must read the removals once it reaches the publisher again. Until then it may return the
// content, so the test has no frontend, and examines the owner's store.
func TestRemovalsThatAMergeHasPassedAreReadLater(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=0 seed=1 uncached", func(w *world) {
		w.do(`
			publish p1 4; wait 20s; at a1 freeze i2; wait 5s; publish p1 6; wait 20s; at a1 freeze i1; wait 5s
			cut i1 publishers; shrink p1 7; wait 80s; mend i1`)
		owner := w.machine("i1")
		w.within(2*time.Minute, "the owner has applied the removals", func() error {
			var stale bool
			w.locked(func() {
				stale = slices.ContainsFunc(w.records, func(r *record) bool { return r.removal != nil && owner.has(r) })
			})
			return expect(!stale, "it still has removed content")
		})
		w.do("settle")
	})
}
