package sim

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"
)

// powerUpOrders lists orders in which the machines start after a power loss. The indexer i1 stays off.
var powerUpOrders = map[string]string{
	"indexers first": "i2 i3 a1 f1 f2",
	"assigner first": "a1 i3 f1 f2 i2",
	"assigner last":  "f1 f2 i2 i3 a1",
}

func (w *world) losePower() {
	for _, m := range w.machines {
		m.crash()
	}
}

// powerUp starts machines in the given order, and calls check between them.
func (w *world) powerUp(order string, check func() error) {
	w.t.Helper()
	for name := range strings.FieldsSeq(order) {
		w.do("start " + name)
		w.throughout(2*time.Second, check)
	}
}

// noFrontendDenies checks that no frontend answers "not found" for a record.
func (w *world) noFrontendDenies(r *record) (err error) {
	for _, f := range w.running(frontendKind) {
		resp, getErr := w.get(f.url(findPort) + "/multihash/" + r.multihashes[0].B58String())
		err = errors.Join(err, getErr, expect(resp.status != http.StatusNotFound, "%s does not find %s", f, r.name))
	}
	return err
}

// In each case, the power fails as soon as the pool has reported an advertisement that only i1 has.
func TestPowerLossKeepsMissesInconclusive(t *testing.T) {
	for name, steps := range map[string]string{
		"the replica is cut off": "cut i2 publishers; cut i2 i1; publish p1 1; wait 1s; die p1",
		"the replica is down":    "crash i2; publish p1 1; wait 1s; die p1",
		"beyond the checkpoint":  "publish p1 1; lose-entries p1 0; wait 5s; crash i2; publish p1 1; wait 1s; die p1",
	} {
		for orderName, order := range powerUpOrders {
			t.Run(name+", "+orderName, func(t *testing.T) {
				run(t, "indexers=3 replicas=2 unobserved", func(w *world) {
					p := w.publisher("p1")
					w.machine("a1").pin("p1", "i1", "i2")
					w.do("publish p1 2; wait 10s; " + steps)
					only := w.records[len(w.records)-1]
					w.within(70*time.Second, "the pool reports the advertisement", func() error {
						time.Sleep(100 * time.Millisecond)
						return w.machine("f1").reportsIndexed(p.head())
					})
					w.losePower()
					w.do("mend i2")
					w.powerUp(order, func() error { return w.noFrontendDenies(only) })
					w.do("wait 5s")
					for range 15 { // longer than frontends treat a failure as recent
						for _, f := range w.running(frontendKind) {
							w.must(f.answers(only.multihashes[0], http.StatusServiceUnavailable, w.machine("i1")))
						}
						w.do("wait 5s")
					}
				})
			})
		}
	}
}
