package sim

import (
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/signpost-index/signpost/internal/serve/membership"
)

// trafficDuring waits, and returns the number of bytes per second that the machines have sent to each other in that time.
func (w *world) trafficDuring(d time.Duration) int {
	total := func() (bytes int) {
		for _, from := range w.machines {
			for _, to := range w.machines {
				if from != to {
					bytes += w.net.Traffic(from.addr, to.addr)
				}
			}
		}
		return bytes
	}
	before := total()
	time.Sleep(d)
	return (total() - before) / int(d.Seconds())
}

// assignerRole returns "primary", "standby" or "none" for a running machine of signpost serve.
func (m *machine) assignerRole() string {
	var member *membership.Member
	m.w.locked(func() { member = m.proc.member })
	switch assigners := member.Directory().Assigners; member.Self().ID {
	case assigners.Primary:
		return "primary"
	case assigners.Standby:
		return "standby"
	}
	return "none"
}

// With one machine down, an idle pool has at most twice its usual traffic, both within and after the grace period.
func TestOutageOfIdlePoolCausesLittleTraffic(t *testing.T) {
	const publishers, window = 100, 10 * time.Second
	for _, role := range []string{"primary", "standby", "none"} {
		t.Run(role, func(t *testing.T) {
			run(t, "serve=3 replicas=2 unobserved", func(w *world) {
				for n := range publishers {
					p := w.publisher(fmt.Sprint("p", n+1))
					p.add(1)
					p.announce()
				}
				time.Sleep(window)
				w.awaitContent(time.Minute)
				for _, p := range w.publishers {
					p.stop()
				}
				healthy := w.trafficDuring(window)
				check := func(phase string) {
					if got := w.trafficDuring(window); got > 2*healthy {
						w.t.Errorf("%s the grace period: got %d bytes/s, want at most twice the healthy pool's %d", phase, got, healthy)
					}
					for _, m := range w.running(frontendKind) {
						w.must(m.answers(digest("absent "+phase), http.StatusNotFound, nil))
					}
				}

				w.machines[slices.IndexFunc(w.machines, func(m *machine) bool { return m.assignerRole() == role })].crash()
				time.Sleep(membership.DefaultLostAfter + window) // the roles of the assigners move
				check("within")
				time.Sleep(serveGrace) // the pool restores the replicas; a new primary has started the grace period again
				check("after")
				w.must(w.frontendsFind(w.records...))
			})
		})
	}
}
