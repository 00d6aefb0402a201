package sim

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/signpost-index/signpost/api/health"
	"github.com/signpost-index/signpost/assigner"
)

// waitText returns a pattern for the assigner's explanation that an operation is waiting for an indexer to get the content of p.
func waitText(p *publisher, lacking *machine, cause string) *regexp.Regexp {
	host := regexp.QuoteMeta(strings.TrimPrefix(lacking.url(adminPort), "http://"))
	return regexp.MustCompile(fmt.Sprintf("1 publisher, such as %s: %s %s", p.id, host, cause))
}

func mentions(where, got string, want *regexp.Regexp) error {
	return expect(want.MatchString(got), "%s: got %.1000q, want a match of %q", where, got, want)
}

// explainsDrain checks that the assigner's member list, plan, task list and admin web page each explain a drain with a text that matches
// want.
func (m *machine) explainsDrain(want *regexp.Regexp) error {
	var listed string
	for _, member := range m.poolPage().Members {
		listed += member.Waiting
	}
	plan, planErr := m.operator().Plan(m.w.ctx)
	tasks, tasksErr := m.operator().Tasks(m.w.ctx)
	return errors.Join(planErr, tasksErr,
		mentions("list", listed, want),
		mentions("plan", fmt.Sprint(plan.Waiting), want),
		mentions("tasks", fmt.Sprint(tasks.Tasks), want),
		mentions("page", m.page(adminPort, "/"), want))
}

// stuckDrain returns the detail of an assigner's drain-stuck health condition, or "" if the condition is absent.
func (m *machine) stuckDrain() string {
	report, err := health.Ask(m.w.ctx, m.w.client, m.url(adminPort), "")
	m.w.must(err)
	if i := slices.IndexFunc(report.Conditions, func(c health.Condition) bool { return c.Code == health.DrainStuck }); i >= 0 {
		return report.Conditions[i].Detail
	}
	return ""
}

// i1 is drained while the other replica, i2, lacks advertisements of a dead publisher and cannot fetch them from i1. The assigner must
// explain what the drain is waiting for.
func TestDrainExplainsWait(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 unobserved", func(w *world) {
		a, p := w.machine("a1"), w.publisher("p1")
		w.do("publish p1 3; wait 5s; crash i2; publish p1 2; wait 5s; die p1; cut i2 i1; start i2")
		w.machine("i1").drain()
		w.do("at a1 replication p1 1")
		want := waitText(p, w.machine("i2"), "is behind: it has 0 of the 2 advertisements") // i1 drops the segment that both have
		w.within(20*time.Second, "the assigner explains the drain", func() error { return a.explainsDrain(want) })
		w.throughout(30*time.Second, func() error { return expect(a.stuckDrain() == "", "the drain is stuck too early") })
		w.within(40*time.Second, "health explains the drain", func() error { return mentions("health", a.stuckDrain(), want) })

		w.do("mend i2")
		w.machine("i1").retire(2 * time.Minute)
		plan, err := a.operator().Plan(w.ctx)
		w.must(cmp.Or(err, expect(len(plan.Waiting) == 0 && a.stuckDrain() == "", "the drain still waits: %v", plan.Waiting)))
	})
}

// A copy that takes longer than a minute is still making progress, so the drain is not reported as stuck.
func TestDrainIsNotStuckIfSlow(t *testing.T) {
	run(t, "indexers=2 replicas=1 frontends=0 unobserved", func(w *world) {
		a, p := w.machine("a1"), w.publisher("p1")
		p.add(14000)
		p.announce()
		a.awaitIndexed(15*time.Second, p)
		w.do("die p1")
		source, target := w.ownerAndOther(p)
		w.net.Throttle(target.addr, source.addr, 2<<10)
		source.drain()
		w.do("wait 75s")
		w.must(a.explainsDrain(waitText(p, target, "is behind: it has 0 of the 1 advertisements")))
		w.must(expect(a.stuckDrain() == "", "got the stuck drain %q during a copy", a.stuckDrain()))
	})
}

func TestUpgradeExplainsWait(t *testing.T) {
	run(t, "indexers=2 replicas=2 frontends=1 unobserved", func(w *world) {
		operator, p := w.machine("a1").operator(), w.publisher("p1")
		w.do("publish p1 3; wait 5s; cut i2 publishers; cut i2 i1; publish p1 2; wait 10s; die p1; wait 1m")
		settings := assigner.UpgradeSettings{MaxDown: "1", MinCopies: 1, DownFor: 30 * time.Second, BackWithin: time.Minute}
		w.ok(operator.Upgrade(w.ctx, settings, []string{w.machine("i1").id.String()}, assigner.Wish{}))
		stepSays := func(want *regexp.Regexp) func() error {
			return func() error {
				page, err := operator.Tasks(w.ctx)
				w.must(err)
				return mentions("the step", page.Tasks[0].Steps[0].Text, want)
			}
		}
		want := waitText(p, w.machine("i2"), "is behind: it has 3 of the 5 advertisements")
		w.within(5*time.Second, "the upgrade says why it waits", stepSays(want))
		w.do("mend i2")
		w.within(time.Minute, "the upgrade continues", stepSays(regexp.MustCompile("may be restarted now")))
	})
}
