package sim

import (
	"slices"
	"testing"
	"time"
)

// A holder is drained while it is still reading removals that precede the checkpoint of a new owner. Once the holder has applied them, the
// pool confirms them, so the new owner must not have copied the removed content in the meantime. The holder itself may return that
// content, so the test has no frontend, and examines the new owner's store.
func TestCopyFromALaggingSourceRestoresNoRemovedContent(t *testing.T) {
	for name, bytesPerSecond := range map[string]int{"for seconds": 600, "for minutes": 150} {
		t.Run(name, func(t *testing.T) {
			run(t, "indexers=1 replicas=1 frontends=0 seed=1 uncached", func(w *world) { drainLaggingHolder(t, w, bytesPerSecond) })
		})
	}
}

// drainLaggingHolder plays that scenario with a holder that reads the chain at the given rate.
func drainLaggingHolder(t *testing.T, w *world, bytesPerSecond int) {
	w.do("publish p1 30; wait 5s; at a1 add i2; wait 15s; at a1 freeze i1; wait 10s; at a1 add i3; wait 15s")
	p := w.publisher("p1")
	for name, rate := range map[string]int{"i1": bytesPerSecond, "i2": 600, "i3": 600} {
		w.net.Throttle(w.machine(name).addr, p.addr, rate)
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
	target := w.machine("i3")
	w.within(10*time.Minute, "the new owner has copied the range", func() error {
		var copied bool
		w.locked(func() { copied = slices.ContainsFunc(w.records, target.has) })
		return expect(copied, "it has no content")
	})
	w.locked(func() {
		if slices.ContainsFunc(w.records, func(r *record) bool { return r.removal != nil && target.has(r) }) {
			t.Error("the new owner has copied removed content")
		}
	})
	w.do("settle")
}
