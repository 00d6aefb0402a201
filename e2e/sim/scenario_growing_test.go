package sim

import (
	"testing"
	"time"
)

// i2 cannot read the start of a chain, which the publisher has lost. It must get that part from i1, although
// the publisher keeps advertising, so that the log never stops growing.
func TestGrowingChainWithAGapIsCopied(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		w.do("publish p1 1; settle; crash i2; publish p1 3; wait 20s; lose-ad p1 1; publish p1 1; wait 20s")
		older, p := w.allRecords(), w.publisher("p1")
		defer w.inBackground(4*time.Second, func(int) error {
			p.add(1)
			p.announce()
			return nil
		})()
		w.do("start i2")
		w.within(3*time.Minute, "i2 has the content behind its gap", func() error { return w.machine("i2").finds(older...) })
	})
}
