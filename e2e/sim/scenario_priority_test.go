package sim

import (
	"testing"
	"time"
)

// A copy of p1 takes several minutes over a slow link. A replica of p2 that is missing altogether must not wait for it.
func TestMissingReplicaIsRestoredBeforeALongCopyEnds(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 bandwidth=2", func(w *world) {
		w.do("at a1 replication p2 1; publish p2 3; settle")
		urgent, target := w.allRecords(), "i1"
		if w.owner(w.publisher("p2")) == w.machine("i1") {
			target = "i2"
		}
		w.do("publish p1 1; publish p3 1; settle; crash " + target + "; publish p1 30 1000; wait 30s; die p1; start " + target)
		w.do("wait 1m; at a1 replication p2 2")
		w.within(time.Minute, "p2 has a second replica", func() error { return w.machine(target).finds(urgent...) })
		w.do("settle")
	})
}
