package sim

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"
)

// These are orders in which the machines start after a power loss. The indexer i1 stays off.
const (
	indexersFirst = "i2 i3 a1 f1 f2"
	assignerFirst = "a1 i3 f1 f2 i2"
	assignerLast  = "f1 f2 i2 i3 a1"
)

func (w *world) losePower() {
	for _, m := range w.machines {
		m.crash()
	}
}

// powerUp starts machines in the given order, and calls check between them. The prefix "wipe-" gives a machine an empty disk.
func (w *world) powerUp(order string, check func() error) {
	w.t.Helper()
	for name := range strings.FieldsSeq(order) {
		if wiped, found := strings.CutPrefix(name, "wipe-"); found {
			w.do("wipe " + wiped)
		} else {
			w.do("start " + name)
		}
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

func TestPowerLossKeepsMissesConclusive(t *testing.T) {
	for name, tc := range map[string]struct{ pool, steps, order string }{
		"indexers first": {"indexers=3", "wait 1m", indexersFirst},
		"assigner first": {"indexers=3", "die p1; wait 1m", assignerFirst},
		"during ingest":  {"indexers=3", strings.Repeat("publish p1 1; wait 700ms; ", 40) + "wait 1s", assignerLast},
		"after a repair": {"indexers=3", "crash i2; publish p1 1; wait 20s; die p1; start i2; wait 1m", assignerLast},
		"two indexers":   {"indexers=2", "wait 10s", "f1 f2 a1 i2"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, tc.pool+" replicas=2 unobserved", func(w *world) {
				w.machine("a1").pin("p1", "i1", "i2")
				w.do("publish p1 2; publish p2 2; publish p3 2; wait 5s; " + tc.steps)
				w.awaitContent(5 * time.Second)
				// In the second round, the stored pool map (which indexer has which publisher) was written by an assigner that has not
				// reached i1 since it started.
				for range 2 {
					w.losePower()
					w.powerUp(tc.order, func() error { return w.noFrontendDenies(w.records[0]) })
					w.awaitContent(15 * time.Second)
					for range 15 {
						w.do("wait 5s")
						w.must(w.frontendsFind(w.records...))
					}
				}
			})
		})
	}
}

// In each case, the power fails as soon as the pool has reported as indexed an advertisement that only i1 has. Because i1 stays off,
// lookups of that content must return 503, never 404.
func TestPowerLossKeepsMissesInconclusive(t *testing.T) {
	const publish = "publish p1 1; wait 1s; die p1"
	// If i2 is the reader, i1 needs a few seconds to notice that it is stuck.
	const cutOff = "cut i2 publishers; cut i2 i1; cut i2 i3; publish p1 1; wait 4s; die p1"
	for name, tc := range map[string]struct{ pool, steps, order string }{
		"the replica is cut off": {"indexers=3", cutOff, indexersFirst},
		"the assigner fails too": {"indexers=3", "crash i2; " + publish + "; wait 15s; crash a1", assignerFirst},
		"beyond the checkpoint":  {"indexers=3", "publish p1 1; lose-entries p1 0; wait 5s; " + cutOff, assignerLast},
		"the mark is on i3":      {"indexers=3", "crash i2; " + publish, "i2 f1 f2 wipe-a1 i3"},
		"the mark is on a1":      {"indexers=2", "crash i2; " + publish, "f1 f2 i2 a1"},
		"the mark is lost":       {"indexers=2", "crash i2; " + publish, "f1 f2 i2 wipe-a1"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, tc.pool+" replicas=2 unobserved", func(w *world) {
				p := w.publisher("p1")
				w.machine("a1").pin("p1", "i1", "i2")
				w.do("publish p1 2; wait 10s; " + tc.steps)
				only := w.records[len(w.records)-1]
				w.within(70*time.Second, "the pool reports the advertisement", func() error {
					time.Sleep(100 * time.Millisecond)
					return w.machine("f1").reportsIndexed(p.head())
				})
				w.losePower()
				w.do("mend i2")
				w.powerUp(tc.order, func() error { return w.noFrontendDenies(only) })
				w.do("wait 5s")
				// Keep checking until the frontends no longer treat the failure of i1 as recent.
				for range 15 {
					for _, f := range w.running(frontendKind) {
						w.must(f.answers(only.multihashes[0], http.StatusServiceUnavailable, w.machine("i1")))
					}
					w.do("wait 5s")
				}
			})
		})
	}
}

// A frontend that has just started knows nothing about the indexers. Its first lookups must still omit removed content, even if one
// indexer has missed the removal. A hung indexer prolongs the frontend's first poll.
func TestNewFrontendDoesNotReturnRemovedContent(t *testing.T) {
	run(t, "indexers=3 replicas=3 frontends=2", func(w *world) {
		w.do("publish p1 3; wait 20s; crash i2; wait 5s; withdraw p1 0; wait 20s; die p1; crash f2; start i2; hang i3")
		frontend := w.machine("f2")
		frontend.start()
		for _, r := range w.records {
			if r.removal != nil && w.lookUp(frontend, r) == found {
				w.t.Errorf("%s is found after its removal", r.name)
			}
		}
	})
}

// Zone z1 indexes an advertisement while z2 hangs, and fails with the publisher before z2 resumes. The frontend in z2 then cannot know
// the content (see allDown). It must stop denying the content within one poll after z1 has returned.
func TestSuccessiveOutagesEndWithTheNextPoll(t *testing.T) {
	run(t, "indexers=4 replicas=3 assigners=1 frontends=2 zones=2 pool-file unobserved", func(w *world) {
		w.do("publish p1 4; wait 20s; hang z2; wait 20s; publish p1 1; wait 70s; die p1; crash z1; wait 20s; resume z2")
		records := w.allRecords()
		isNotDenied := func() error { return w.noFrontendDenies(records[len(records)-1]) }
		w.within(time.Minute, "the limit is reached", func() error { return expect(isNotDenied() != nil, "no frontend denies the content") })
		w.do("heal")
		w.within(polledWithin, "no frontend denies the content", isNotDenied)
		w.throughout(30*time.Second, isNotDenied)
	})
}
