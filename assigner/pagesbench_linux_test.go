package assigner

import (
	"net/http"
	"syscall"
	"testing"
	"time"

	"github.com/signpost-index/signpost/assigner/internal/plan"
)

// BenchmarkPoolPage measures an operator's refresh of the page for 1,000 indexers and 100,000 publishers, with and without a search.
// The result includes a share of the cost of the plans that the page requests.
func BenchmarkPoolPage(b *testing.B) {
	a := largePool(b, 4, func(int) int { return 100 })
	h := a.operatorHandler()
	const refresh, planEvery, planShare = 2 * time.Second, 10 * time.Second, 0.01
	for name, query := range map[string]string{"refresh": "", "search": "&publisher=zzzz"} {
		b.Run(name, func(b *testing.B) {
			before := cpuTime(b)
			v := a.pool.Planner.Peek(time.Now())
			plan.Decide(v)
			plan.Advise(v)
			planning := cpuTime(b) - before
			ask(b, h, http.MethodGet, "/?part=live", "127.0.0.1", "") // triggers a plan
			size, made := 0, a.monitor.Page(true).At
			before = cpuTime(b)
			for b.Loop() {
				if a.monitor.Page(true).At.Equal(made) { // rebuild the page, unless the call to Page has just rebuilt it
					a.monitor.Make(time.Now())
				}
				made = a.monitor.Page(true).At
				_, body := ask(b, h, http.MethodGet, "/?part=live"+query, "127.0.0.1", "")
				size = len(body)
			}
			took := (cpuTime(b) - before) / time.Duration(b.N)
			took += min(planning*refresh/planEvery, time.Duration(planShare*float64(refresh)))
			b.ReportMetric(took.Seconds()*1000, "ms-CPU/refresh")
			b.ReportMetric(float64(size)/1000, "KB/page")
		})
	}
}

// cpuTime returns the user and system CPU time that this process has used.
func cpuTime(t testing.TB) time.Duration {
	t.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		t.Fatal(err)
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}
