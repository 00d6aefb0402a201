package sim

import (
	"testing"
	"time"
)

// Frontends no longer count an indexer as a failure once it has been down for a minute. Until they have polled it again, its replica must
// not confirm a new advertisement, because they would answer without both replicas.
func TestConfirmationJustAfterALongOutage(t *testing.T) {
	run(t, "indexers=3 replicas=2 frontends=1 overlapping unobserved", func(w *world) {
		w.do("publish p1 1; wait 5s; at a1 replication p1 3; wait 30s; crash i3; wait 70s; start i3; at a1 freeze i2; mute p1; publish p1 1")
		for _, m := range w.members() {
			w.must(w.publishers[0].announceTo(m))
		}
		time.Sleep(200 * time.Millisecond)
		frontend, newest := w.machine("f1"), w.allRecords()[1]
		w.collectStatuses(frontend, findPort)
		w.do("crash i1; crash i3; wait 10ms")
		got := w.lookUp(frontend, newest)
		w.locked(func() {
			if got == notFound && !newest.added.reported.IsZero() {
				w.t.Errorf("the content is not found, although %s has reported it as indexed", newest.added.reportedBy)
			}
		})
	})
}
