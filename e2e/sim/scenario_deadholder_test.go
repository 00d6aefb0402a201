package sim

import (
	"testing"
	"time"
)

// The holders i1 and i2 have content beyond lost entries. The assigner must see when the others have the content of i1, although it
// knows that indexer only from the pool map.
func TestNewAssignerReplacesADeadHolderOfABrokenChain(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 sizes=4096", func(w *world) {
		w.do(`
			mute p1; publish p1 6; lose-entries p1 4; unmute p1; publish p1 1; wait 10s
			at a1 freeze i1; at a1 freeze i2; add; add; wait 20s; publish p1 1; wait 2m
			crash i1; crash a1; start a1; wait 10s; at a1 drain i1`)
		w.awaitSurvival(time.Minute, "would survive")
	})
}
