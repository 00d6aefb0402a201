package sim

import (
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/signpost-index/signpost/assigner"
	"github.com/signpost-index/signpost/indexer"
)

// brokenPublishers creates a healthy publisher p1, a slow one p2, one without some entries p3, one with a gap p4, and a dead one p5.
const brokenPublishers = "publish p1 2; publish p2 2; publish p3 3; lose-entries p3 1; publish p4 3; lose-ad p4 2; publish p5 2; " +
	"settle; die p5; slow p2 300ms"

// keepPublishing makes the named publishers advertise in turn, until the returned function is called.
func (w *world) keepPublishing(names ...string) (stop func() int) {
	var publishers []*publisher
	for _, name := range names {
		publishers = append(publishers, w.publisher(name))
	}
	return w.inBackground(400*time.Millisecond, func(n int) error {
		p := publishers[n%len(publishers)]
		p.add(1)
		p.announce()
		return nil
	})
}

// Publishers advertise throughout the planned operations. That must not delay them, and no lookup may fail.
func TestPlannedOperationsWithBusyPublishers(t *testing.T) {
	for name, test := range map[string]struct{ pool, steps string }{
		"restart":        {"serve=2", "restart all; restart all"},
		"reboot":         {"serve=2", "stop s1; wait 45s; start s1; ready s1; restart s2"},
		"slow reboot":    {"serve=3", "stop s1; wait 75s; start s1; ready s1; restart s2"},
		"grow":           {"serve=2", "join s3; restart all"},
		"replace":        {"serve=2", "join s3; retire s1; join s1; restart s3"},
		"reinstall":      {"serve=3", "stop s2; reinstall s2; stop s1; reinstall s1; restart s3"},
		"reinstall both": {"serve=2", "stop s1; reinstall s1; stop s2; wait 10s; reinstall s2; restart s1"},
		"new address":    {"serve=2", "stop s1; join s3; remove s1; wait 20s; restart s2"},
		"upgrade":        {"serve=3", "at s1 upgrade"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, test.pool+" replicas=2", func(w *world) {
				w.do(brokenPublishers)
				defer w.keepPublishing("p1", "p2", "p3", "p4")()
				defer w.inBackground(200*time.Millisecond, w.lookUpThroughBalancer)()
				start := time.Now()
				w.do("wait 5s; " + test.steps + "; wait 10s")
				w.must(expect(time.Since(start) < 3*time.Minute, "the operations took %v, want less than 3 minutes", time.Since(start)))
			})
		})
	}
}

// An older release freezes on SIGTERM, so the upgraded process starts with a maintenance hold, and skips advertisements.
func TestRestartAfterMaintenanceHold(t *testing.T) {
	run(t, "serve=2 replicas=2", func(w *world) {
		w.do(brokenPublishers)
		w.must(w.machine("s1").proc.indexer.Node().Hold(w.ctx, time.Minute, "upgrade"))
		w.do("crash s1; start s1; wait 5s")
		defer w.keepPublishing("p3", "p4")()
		defer w.inBackground(200*time.Millisecond, w.lookUpThroughBalancer)()
		w.do("wait 30s; ready s1; restart s2; wait 10s")
	})
}

// Frontends tolerate one absent indexer. Two that share no publisher can nevertheless restart together, as with pool upgrade --max-down 2.
// They keep their publishers for --away-for, although that is longer than --grace.
func TestRestartOfTwoIndexersAtOnce(t *testing.T) {
	run(t, "indexers=4 replicas=2 frontends=1 stopped", func(w *world) {
		for n := 1; n <= 4; n++ {
			w.machine(fmt.Sprint("i", n)).configureIndexer = func(c *indexer.Config) { c.AwayFor = 10 * time.Minute }
		}
		w.do("heal; wait 10s; publish p1 3; settle")
		var owners, others []*machine
		for _, m := range w.running(indexerKind) {
			if ownsPublishers(m) {
				owners = append(owners, m)
			} else {
				others = append(others, m)
			}
		}
		f := w.machine("f1")
		stopLookups := w.inBackground(100*time.Millisecond, func(n int) error {
			return f.answers(digest(fmt.Sprint("absent ", n)), http.StatusNotFound, nil)
		})
		owners[0].stop()
		others[0].stop()
		w.do("wait 15s")
		stopLookups()
		w.do("wait 6m")
		w.must(expect(!ownsPublishers(others[1]), "%s has taken over a publisher before the end of --away-for", others[1]))
	})
}

// The Helm chart stops drained indexers together, as soon as a dry run of their removal succeeds. Their last reports then still announce
// a release.
func TestTwoIndexersStopRightAfterTheirDrains(t *testing.T) {
	for _, gap := range []time.Duration{500 * time.Millisecond, 1500 * time.Millisecond} {
		t.Run(gap.String(), func(t *testing.T) {
			run(t, "indexers=4 replicas=2 frontends=2", func(w *world) {
				w.do("publish p1 3; publish p2 3; publish p3 3; publish p4 3; settle")
				uncached := w.machine("f2")
				defer w.inBackground(100*time.Millisecond, func(n int) error {
					return uncached.answers(digest(fmt.Sprint("absent ", n)), http.StatusNotFound, nil)
				})()
				w.do("at a1 drain i3; at a1 drain i4")
				leaving := []*machine{w.machine("i3"), w.machine("i4")}
				for _, m := range leaving {
					w.within(2*time.Minute, m.name+" can be removed", func() error {
						_, err := w.machine("a1").operator().Remove(w.ctx, m.id.String(), true, assigner.Wish{})
						return err
					})
				}
				var stops sync.WaitGroup
				for _, m := range leaving {
					stops.Go(m.stop)
					time.Sleep(gap)
				}
				stops.Wait()
				w.do("wait 10s")
			})
		})
	}
}

func ownsPublishers(m *machine) bool {
	assigned, err := m.proc.indexer.Admin().Assigned(m.w.ctx)
	m.w.must(err)
	return len(assigned) > 0
}

// The assigner that succeeds a reinstalled machine may poll the new identity before it reads the pool map. It must still notice the loss.
func TestReinstalledPrimaryWithTheOnlyReplica(t *testing.T) {
	run(t, "serve=2 replicas=1 seed=5", func(w *world) {
		w.do("publish p1 2; publish p2 2; settle; die p1; die p2; stop s1; reinstall s1; wait 20s")
		resp, err := w.get(w.machine("s2").url(findPort) + "/multihash/" + digest("absent").B58String())
		w.must(expect(resp.status == http.StatusServiceUnavailable, "a miss returns %d, %v; want 503", resp.status, err))
	})
}

// A machine that is stopped before the other is ready keeps answering until that one has caught up with a slow publisher.
func TestStoppingMachineWaitsForItsReplica(t *testing.T) {
	run(t, "serve=2 replicas=2", func(w *world) {
		w.do("publish p1 1; settle; stop s1; publish p1 3; wait 20s; slow p1 3s; start s1; stop s2")
		w.must(w.machine("s1").answers(digest("absent"), http.StatusNotFound, nil))
	})
}
