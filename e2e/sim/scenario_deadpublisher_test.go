package sim

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/libp2p/go-libp2p/core/peer"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/internal/features/poolpage"
	"github.com/signpost-index/signpost/internal/replicas/judge"
)

// health returns the health report of an assigner or indexer.
func (m *machine) health() health.Report {
	m.w.t.Helper()
	report, err := health.Ask(m.w.ctx, m.w.client, m.url(adminPort), "")
	m.w.must(err)
	return report
}

// reports checks that a daemon reports a condition with the given severity.
func (m *machine) reports(code health.Code, severity health.Severity) error {
	all := m.health().Conditions
	matches := func(c health.Condition) bool { return c.Code == code && c.Severity == severity }
	return expect(slices.ContainsFunc(all, matches), "%s reports %v, want %s (%s)", m, all, code, severity)
}

// isGreen checks that neither an assigner's health report nor its admin web page shows a problem.
func (m *machine) isGreen() error {
	report := m.health()
	calm := report.Doubt == "" && (report.Severity == "" || report.Severity == health.Info)
	return errors.Join(
		expect(calm, "got the conditions %v and the doubt %q, want a healthy pool", report.Conditions, report.Doubt),
		m.shows(adminPort, "/", "All is well"))
}

func TestDeadAndBrokenPublishersLeaveThePoolGreen(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		a1 := w.machine("a1")
		w.do("publish p1 2; publish p2 2; publish p3 2; publish p4 2; publish p5 2; publish p6 2; publish p7 2; wait 10s")
		// The publishers p2, p4 and p5 die while the indexers are still fetching their advertisements.
		w.do("slow p2 1s; slow p4 1s; slow p5 1s; publish p2 40; publish p4 20; publish p5 3")
		w.do("wait 2500ms; die p5; wait 10s; die p2; die p4")
		w.do("publish p3 3; lose-ad p3 1")
		w.do("publish p6 3; lose-entries p6 1")
		// p7 announces an advertisement, and dies before it has served its head.
		w.do("slow p7 5s; publish p7 1; wait 1s; die p7")
		w.do("wait 32m; publish p1 1; publish p8 1; wait 1m")

		w.must(w.machine("i1").reports(health.PublisherGap, health.Warning))
		w.must(w.machine("i1").reports(health.PublisherLagging, health.Warning))
		for range 10 {
			w.must(a1.isGreen())
			time.Sleep(7 * time.Second)
		}
		w.must(a1.reports(health.PublisherGap, health.Info))
		w.must(a1.reports(health.PublisherLagging, health.Info))
		w.awaitSurvival(0, "^the pool would survive")

		pool := a1.poolPage()
		for _, name := range []string{"p2", "p3", "p4", "p5", "p6", "p7"} {
			id := w.publisher(name).id
			listed := slices.ContainsFunc(pool.Worst, func(p poolpage.Publisher) bool { return p.ID == id && p.Standing.State != judge.Indexed })
			w.must(expect(listed, "%s is not listed with a problem in %+v", name, pool.Worst))
		}
		v := pool.Vitals
		healthy := slices.Contains([]peer.ID{w.publisher("p1").id, w.publisher("p8").id}, v.SlowPublisher)
		w.must(expect(healthy && !v.StillWaits && v.IndexSeconds > 0 && v.LongestIndex < 5, "got %+v, want the delays of p1 and p8", v))
	})
}

func TestBacklogOfWorkingPublisherIsReported(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		a1 := w.machine("a1")
		w.do("publish p1 1; publish p2 1; publish p3 3; lose-ad p3 1; wait 1m; slow p1 2s; publish p1 60; wait 1m")
		doubt := a1.health().Doubt
		w.must(expect(doubt == "1 publisher not findable yet", "got the doubt %q, want one publisher", doubt))
		v := a1.poolPage().Vitals
		w.must(expect(v.SlowPublisher == w.publisher("p1").id && v.StillWaits && v.LongestIndex > 30, "got %+v, want p1 to be waiting", v))
	})
}

func TestPublisherReachedByOneReplicaIsReported(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		a1 := w.machine("a1")
		w.do("publish p1 1; wait 10s; cut i2 publishers; cut i2 i1; publish p1 1; wait 32m; publish p1 1; wait 1m")
		w.must(a1.reports(health.PublishersUnreachable, health.Warning))
		w.must(a1.reports(health.PublisherLagging, health.Warning))
	})
}

func TestPoolThatReachesNoPublisherIsReported(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		w.do("publish p1 1; publish p2 1; publish p3 1; wait 10s; cut i1 publishers; cut i2 publishers")
		// p3 publishes nothing, so the indexers still consider it reachable.
		w.do("publish p1 1; publish p2 1; wait 5m")
		w.must(w.machine("a1").reports(health.PublishersUnreachable, health.Warning))
	})
}

func TestMostlyDeadPublishersLeaveThePoolGreenWhileOthersWork(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1", func(w *world) {
		a1 := w.machine("a1")
		w.do("publish p1 1; publish p2 1; publish p3 1; wait 10s")
		w.do("slow p2 5s; slow p3 5s; publish p2 1; publish p3 1; wait 1s; die p2; die p3; wait 2m")
		w.must(a1.reports(health.PublishersUnreachable, health.Warning))
		w.do("publish p1 1; wait 30s")
		w.must(a1.reports(health.PublishersUnreachable, health.Info))
		w.must(a1.isGreen())
	})
}
