package sim

import (
	"slices"
	"testing"
	"time"
)

// A holder is drained while it is still reading removals that precede the checkpoint of a new owner. Once the holder has applied them, the
// pool confirms them, so the new owner must not have copied the removed content in the meantime.
func TestCopyFromALaggingSourceRestoresNoRemovedContent(t *testing.T) {
	run(t, "indexers=1 replicas=1 frontends=1 seed=1 uncached", func(w *world) {
		w.do("publish p1 30; wait 5s; at a1 add i2; wait 15s; at a1 freeze i1; wait 10s; at a1 add i3; wait 15s")
		p := w.publisher("p1")
		// The model excuses removed content while a publisher is slow, so the links delay the advertisements instead.
		const bytesPerSecond = 600
		for _, name := range []string{"i1", "i2", "i3"} {
			w.net.Throttle(w.machine(name).addr, p.addr, bytesPerSecond)
		}
		w.do("cut i1 publishers; shrink p1 20; wait 15s; mend i1")
		owner := w.machine("i2")
		w.within(time.Minute, "the owner has applied the removals", func() error {
			var height uint64
			w.locked(func() {
				role, _ := owner.roleOf(p)
				height = role.Height
			})
			return expect(height == 50, "got the height %d", height)
		})
		w.do("at a1 freeze i2; wait 2s; at a1 drain i1")
		target, restored := w.machine("i3"), false
		for start := time.Now(); time.Since(start) < 40*time.Second && !restored; time.Sleep(time.Second) {
			w.locked(func() {
				restored = slices.ContainsFunc(w.records, func(r *record) bool { return r.removal != nil && target.has(r) })
			})
		}
		if restored {
			t.Error("the new owner has copied removed content")
		}
		w.do("settle")
	})
}
