package sim

import (
	"testing"
	"time"
)

// Both holders have too little space to record the advertisements of a busy chain. They must still follow it: the pool confirms new
// content and removals without a delay, and one holder can replace the other.
func TestFullHoldersFollowABusyChain(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 sizes=4096", func(w *world) {
		w.do("publish p1 4 8000; wait 10s; at a1 freeze i1; at a1 freeze i2; add; add; wait 20s")
		for _, name := range []string{"i1", "i2"} {
			w.do("stop " + name)
			w.existing(name).sizeKiB = 640 // less than it uses
			w.do("start " + name + "; wait 10s")
		}
		p, f := w.publisher("p1"), w.existing("f1")
		for _, step := range []string{"publish p1 5", "withdraw p1 8", "publish p1 5", "crash i2; start i2; wait 10s; withdraw p1 11"} {
			w.do(step)
			f.awaitIndexed(10*time.Second, p)
		}
		for _, name := range []string{"i1", "i2"} {
			if height := w.existing(name).roles()[0].Height; height != 4 {
				w.t.Fatalf("%s has recorded %d advertisements, want it to be full after 4", name, height)
			}
		}
		w.do("stream p1 2s; wait 40s; crash i1; serving")
	})
}
