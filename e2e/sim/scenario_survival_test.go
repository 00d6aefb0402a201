package sim

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/health"
)

// lagText is the pattern of the words for a replica that is behind.
const lagText = `has not applied the last \d+ entries`

// awaitSurvival waits until the assigner's health report has a survival statement that matches pattern, and returns the report. That
// statement says whether the pool would survive the loss of an indexer.
func (w *world) awaitSurvival(limit time.Duration, pattern string) (report health.Report) {
	w.t.Helper()
	w.within(limit, "the assigner says "+pattern, func() (err error) {
		report, err = health.Ask(w.ctx, w.client, w.machine("a1").url(adminPort), "")
		if err == nil && !regexp.MustCompile(pattern).MatchString(report.Survival) {
			err = fmt.Errorf("it says %q", report.Survival)
		}
		return err
	})
	return report
}

func TestSurvivalNamesItsObstacle(t *testing.T) {
	const survives = "^the pool would survive"
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		w.do("publish p1 3; wait 5s")
		w.awaitSurvival(5*time.Second, survives)

		w.do("crash i2")
		w.awaitSurvival(5*time.Second, `not survive.* is on \S+, which is down; the repair starts at \d\d:\d\d`)
		w.do("start i2")
		w.awaitSurvival(10*time.Second, survives)

		w.do("cut i2 publishers; cut i2 i1; publish p1 2; wait 5s; die p1; wait 25s")
		report := w.awaitSurvival(0, "not survive.* "+lagText)
		if !slices.ContainsFunc(report.Conditions, func(c health.Condition) bool { return c.Code == health.ReplicaBehind }) {
			t.Errorf("got the conditions %v, want %s", report.Conditions, health.ReplicaBehind)
		}

		// Once i2 has caught up with i1, the pool must report that it would survive, although the publisher is still dead.
		w.do("heal")
		w.awaitSurvival(30*time.Second, survives)
		w.do("crash i1; wait 5s")
		w.must(w.lookUpAll(w.machine("f1")).err)
	})
}

func TestSurvivalIsNotClaimedWhileAnEmptyDiskFills(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		w.do("publish p1 30; wait 1m; slow p1 1s")
		w.do("cut i1 i2") // a copy would take only a moment
		w.do("wipe i1; wait 5s")
		for range 10 {
			w.awaitSurvival(0, "not survive")
			time.Sleep(2 * time.Second)
		}
		w.awaitSurvival(0, lagText)
		w.do("mend i1")
		w.awaitSurvival(2*time.Minute, "^the pool would survive")
	})
}

func TestSurvivalNeedsTwoReplicas(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		w.do("publish p1 1; publish p2 1; wait 5s; at a1 replication p1 1")
		w.awaitSurvival(10*time.Second, "not survive.*1 of 2 publishers.* is configured with one")
	})
}

func TestPublisherThatHangsUpKeepsThePoolHealthy(t *testing.T) {
	run(t, "indexers=2 replicas=2", func(w *world) {
		// Each publish or withdraw step aborts the announce request of the previous step, if that request is still in flight.
		w.do("publish p1 3; wait 20s; publish p1 3; withdraw p1 1; withdraw p1 3; publish p1 2; wait 30s")
		w.must(expect(w.healthy(), "the pool is not healthy"))
	})
}
