package sim

import (
	"testing"
	"time"
)

// TestEachOfTwoMachinesAnswersAlone cuts the link between two machines just before it sends lookups. A lookup that tried the other
// machine would be delayed by at least 20 ms.
func TestEachOfTwoMachinesAnswersAlone(t *testing.T) {
	run(t, "serve=2 replicas=2 unobserved", func(w *world) {
		w.do("publish p1 8; publish p2 8; wait 10s; publish p2 1; die p2")
		records := w.allRecords()[:16]
		w.do("stream p1 500ms; wait 40s")
		slowest := func() (took time.Duration) {
			for _, m := range w.members() {
				for _, r := range records {
					start := time.Now()
					w.must(m.findsMultihash(r, r.multihashes[0]))
					took = max(took, time.Since(start))
				}
			}
			return took
		}
		slowest() // open the clients' connections
		connected := slowest()
		w.do("cut s1 s2; cut s2 s1")
		alone := slowest()
		w.must(expect(alone == connected, "the slowest lookup took %v without the other machine, want %v as before", alone, connected))
	})
}
